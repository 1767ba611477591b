package leader

import (
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/admission"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// switchPause is the delay between checks that the AllocSvrs have given back their unused numbers,
// when a space switches to exact.
const switchPause = 100 * time.Millisecond

// The leader looks every recallPoll whether the keys that it has asked for are released. After
// recallWait it goes on, and leaves them to the next scan.
const (
	recallPoll = 2 * time.Millisecond
	recallWait = time.Second
)

// finishSwitches completes the switches of spaces to exact. It asks the AllocSvrs to release their
// reserved numbers, and repeats until none remain. One empty scan is enough, because the state
// machine refuses new reservations in an exact space.
func (t settler) finishSwitches() {
	var todo []terms.Space
	switching := func() bool {
		todo = nil
		_ = t.l.group.Read(func(st *state.State) { // a state machine failure is reported elsewhere
			todo = slices.DeleteFunc(slices.Clone(st.Spaces()), func(sp terms.Space) bool { return !st.Switching(sp) })
		})
		return len(todo) > 0
	}
	for t.ctx.Err() == nil && t.l.changed.Until(t.ctx.Done(), switching) {
		for _, sp := range todo {
			found, err := t.recall(sp)
			if err == nil && !found {
				_, err = t.l.group.Propose(t.ctx, state.FinishSwitch{Space: sp.ID, SwitchedMS: sp.SwitchedMS})
			}
			if err != nil && t.ctx.Err() == nil {
				t.log.Warn("the switch to an exact space is not finished yet", zap.String("space", sp.Name), zap.Error(err))
			}
		}
		notify.Pause(t.ctx, switchPause)
	}
}

// recall asks the AllocSvrs to release their reserved numbers in a space. It reports whether it
// found any reservation.
func (t settler) recall(sp terms.Space) (found bool, err error) {
	whole := sets.Whole(sp)
	f := disk.Filter{Within: &whole, Match: func(_ terms.Section, r state.Record) bool { return r.Epoch != 0 }}
	for after, done := (terms.Key{}), false; !done; {
		page, err := t.scanPiece(f, after)
		if err != nil {
			return false, err
		}
		after, done = page.Next, page.Done
		held := slices.DeleteFunc(page.Records, func(kr disk.KeyRecord) bool {
			return !page.Meta.Owns(kr.Key) || !page.Meta.Reserved(kr.Key, kr.Record)
		})
		found = found || len(held) > 0
		err = admission.EachPiece(t.ctx, &t.l.throttle, held, func(piece []disk.KeyRecord) error { return t.recallPiece(&page.Meta, piece) })
		if err != nil {
			return false, err
		}
	}
	return found, nil
}

// recallPiece asks the owners to release keys, and waits until they have. An owner releases its keys
// in order, so the last one stands for all.
func (t settler) recallPiece(m *state.Meta, piece []disk.KeyRecord) error {
	var pending []terms.Key
	for owner, keys := range keysByOwner(m, piece) {
		if t.tellOwner(owner, keys) {
			pending = append(pending, keys[len(keys)-1])
		}
	}
	deadline := time.Now().Add(recallWait)
	for len(pending) > 0 && time.Now().Before(deadline) && notify.Pause(t.ctx, recallPoll) {
		err := t.l.group.Read(func(st *state.State) {
			pending = slices.DeleteFunc(pending, func(k terms.Key) bool { return !reserved(st, k) })
		})
		if err != nil {
			return err
		}
	}
	return t.ctx.Err()
}

// streamWait is how long the leader waits to send an owner a list of keys.
const streamWait = time.Second

func keysByOwner(m *state.Meta, records []disk.KeyRecord) map[terms.SessionID][]terms.Key {
	keys := map[terms.SessionID][]terms.Key{}
	for _, kr := range records {
		owner := m.Sections[kr.Key.Section(m.Genesis.Sections)].Owner
		keys[owner] = append(keys[owner], kr.Key)
	}
	return keys
}

// tellOwner passes keys to a session's stream. It returns false if the session has no stream or the
// stream does not accept them in time.
func (t settler) tellOwner(id terms.SessionID, keys []terms.Key) bool {
	t.mu.Lock()
	st := t.streams[id]
	t.mu.Unlock()
	if st == nil {
		return false
	}
	select {
	case st.held <- status.KeyRefs(keys):
		return true
	case <-time.After(streamWait):
	case <-t.ctx.Done():
	}
	return false
}
