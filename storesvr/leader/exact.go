package leader

import (
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// switchPause is the delay between checks that the AllocSvrs have given back their unused numbers,
// when a space switches to exact.
const switchPause = 100 * time.Millisecond

// finishSwitches completes the switches of spaces to exact. It asks the AllocSvrs to release their
// reserved numbers, and repeats until none remain. One empty scan is enough, because the state
// machine refuses new reservations in an exact space.
func (t settler) finishSwitches() {
	for t.ctx.Err() == nil {
		changed := t.l.changed.Wait()
		var todo []terms.Space
		_ = t.l.group.Read(func(st *state.State) { // a state machine failure is reported elsewhere
			todo = slices.DeleteFunc(slices.Clone(st.Spaces()), func(sp terms.Space) bool { return !st.Switching(sp) })
		})
		if len(todo) == 0 {
			select {
			case <-t.ctx.Done():
			case <-changed:
			}
			continue
		}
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
		page, err := t.l.group.Scan(f, after, settlePage)
		if err != nil {
			return false, err
		}
		after, done = page.Next, page.Done
		reserved := map[terms.SessionID][]*seqpb.KeyRef{}
		for _, kr := range page.Records {
			if k := kr.Key; page.Meta.Owns(k) && page.Meta.Reserved(k, kr.Record) {
				owner := page.Meta.Sections[k.Section(page.Meta.Genesis.Sections)].Owner
				reserved[owner] = append(reserved[owner], &seqpb.KeyRef{Space: uint32(k.Space), Hi: k.Hi, Lo: k.Lo})
			}
		}
		for owner, keys := range reserved {
			found = true
			t.tellOwner(owner, keys)
		}
		if !done && !notify.Pause(t.ctx, settlePause) {
			return false, t.ctx.Err()
		}
	}
	return found, nil
}
