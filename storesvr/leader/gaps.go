package leader

import (
	"errors"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/bulk"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/placement"
	"github.com/seqsvr/seqsvr/storesvr/raftnode"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

const (
	settlePage  = 4096
	settleRetry = time.Second
	// settleHeldMax limits the keys that a scan collects before it records their gaps. A command covers
	// one section, and the keys of a page may lie in hundreds.
	settleHeldMax = 256 << 10
)

// uncleanEpoch identifies a period of section ownership that ended without the owner releasing the
// section, for example because its machine was lost.
type uncleanEpoch struct {
	section terms.Section
	epoch   terms.Epoch
}

// settler finds the numbers that crashed AllocSvrs had reserved, and records them as gaps (skipped
// numbers).
type settler struct{ *term }

// run records the numbers that each AllocSvr crash may have skipped, until leadership ends.
func (t settler) run() {
	for t.ctx.Err() == nil {
		changed := t.l.changed.Wait()
		todo := t.unclean()
		if len(todo) == 0 || !t.haveOwners(todo) {
			select {
			case <-t.ctx.Done():
			case <-changed:
			}
			continue
		}
		err := t.sendHeldKeys(todo)
		if err == nil {
			err = t.settle(todo)
		}
		if err != nil && !errors.Is(err, errNewLoss) && t.ctx.Err() == nil {
			t.log.Warn("could not record the gaps of lost owners", zap.Error(err))
			notify.Pause(t.ctx, settleRetry)
		}
	}
}

func (t settler) unclean() map[uncleanEpoch]bool {
	var todo map[uncleanEpoch]bool
	// A state machine failure is reported elsewhere.
	_ = t.l.group.Read(func(st *state.State) { todo = uncleanOf(&st.Meta) })
	return todo
}

func uncleanOf(m *state.Meta) map[uncleanEpoch]bool {
	all := map[uncleanEpoch]bool{}
	for i := range m.Sections {
		for _, e := range m.Sections[i].Unclean {
			all[uncleanEpoch{terms.Section(i), e}] = true
		}
	}
	return all
}

// atRisk returns a filter that selects the keys for which the given crashed AllocSvrs had reserved
// numbers.
func atRisk(todo map[uncleanEpoch]bool) disk.Filter {
	f := disk.Filter{Of: map[terms.Section]bool{}, Match: func(sec terms.Section, r state.Record) bool {
		return r.Floor < r.Bound && todo[uncleanEpoch{sec, r.Epoch}]
	}}
	for u := range todo {
		f.Of[u.section] = true
	}
	return f
}

// settle finds the number ranges that crashed AllocSvrs had reserved, and records each as a gap.
// One scan is enough, because an AllocSvr cannot reserve more numbers after losing a section.
func (t settler) settle(todo map[uncleanEpoch]bool) error {
	f := atRisk(todo)
	began, keys, held := time.Now(), 0, 0
	found := map[uncleanEpoch][]terms.Key{}
	for after, done := (terms.Key{}), false; !done; {
		page, err := t.scanPiece(f, after)
		if err != nil {
			return err
		}
		after, done = page.Next, page.Done
		for _, kr := range page.Records {
			u := uncleanEpoch{kr.Key.Section(page.Meta.Genesis.Sections), kr.Record.Epoch}
			found[u] = append(found[u], kr.Key)
		}
		keys += len(page.Records)
		held += len(page.Records)
		if done || held >= settleHeldMax {
			if err := t.recordGaps(found, len(todo)); err != nil {
				return err
			}
			clear(found)
			held = 0
		}
	}
	for _, u := range sortedUnclean(todo) {
		// The epochs of a section end in ascending order, as its grants require.
		if _, err := t.l.group.Propose(t.ctx, state.Settle{Section: u.section, Epoch: u.epoch, Done: true}); err != nil {
			return err
		}
	}
	t.log.Info("recorded the gaps of lost owners", zap.Int("epochs", len(todo)), zap.Int("keys", keys), zap.Duration("took", time.Since(began)))
	return nil
}

// scanPiece reads a page of records as bulk work, because a scan keeps a processor busy.
func (t settler) scanPiece(f disk.Filter, after terms.Key) (raftnode.Page, error) {
	if err := t.ctx.Err(); err != nil {
		return raftnode.Page{}, err
	}
	piece, err := t.l.gate.Enter(t.ctx, settlePage)
	if err != nil {
		return raftnode.Page{}, err
	}
	defer piece.Done()
	return t.l.group.Scan(f, after, settlePage)
}

// errNewLoss makes the settler start over, so that the keys of that loss are loaded first.
var errNewLoss = errors.New("another owner was lost")

func (t settler) recordGaps(found map[uncleanEpoch][]terms.Key, epochs int) error {
	for _, u := range sortedUnclean(found) {
		if len(t.unclean()) > epochs {
			return errNewLoss
		}
		err := bulk.Each(t.ctx, &t.l.gate, found[u], func(keys []terms.Key) error {
			t.noteWarmCallers()
			_, err := t.l.group.Propose(t.ctx, state.Settle{Section: u.section, Epoch: u.epoch, Keys: keys})
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// noteWarmCallers also counts the callers who are served from memory as waiting. They may share
// processors with the stores, and nobody waits for the gaps to be recorded.
func (t settler) noteWarmCallers() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, ld := range t.loads {
		if ld.rate >= placement.RatePerUnit {
			t.l.gate.NoteCallers()
		}
	}
}

const (
	// streamWait is how long the leader waits to send an owner a list of keys.
	streamWait = time.Second
	// prefetchWait gives new owners time to load a crashed AllocSvr's keys before the leader scans
	// them. Loading a key already records its skipped numbers, so the scan has less to do.
	prefetchWait = 2 * time.Second
)

// sendHeldKeys tells the successors of a crashed AllocSvr which keys it was using. They can then
// reserve numbers before clients ask. The message is only an optimization and may be lost.
func (t settler) sendHeldKeys(todo map[uncleanEpoch]bool) error {
	spaces, loading := t.prefetchedSpaces()
	for _, sp := range spaces {
		f := atRisk(todo)
		f.Within = new(sets.Whole(sp))
		for after, done := (terms.Key{}), false; !done; {
			page, err := t.scanPiece(f, after)
			if err != nil {
				return err
			}
			after, done = page.Next, page.Done
			for id, keys := range keysByOwner(&page.Meta, page.Records) {
				loading = t.tellOwner(id, keys) || loading
			}
		}
	}
	if loading {
		t.awaitLoads()
	}
	return t.ctx.Err()
}

// haveOwners reports whether the lost sections have been reassigned. Until then their records stay as
// they are, because only those tell the next owners which keys to load.
func (t settler) haveOwners(todo map[uncleanEpoch]bool) bool {
	all := true
	_ = t.l.group.Read(func(st *state.State) {
		for u := range todo {
			all = all && st.Meta.Sections[u.section].Owner != 0
		}
	})
	return all
}

func keysByOwner(m *state.Meta, records []disk.KeyRecord) map[terms.SessionID][]terms.Key {
	keys := map[terms.SessionID][]terms.Key{}
	for _, kr := range records {
		owner := m.Sections[kr.Key.Section(m.Genesis.Sections)].Owner
		keys[owner] = append(keys[owner], kr.Key)
	}
	return keys
}

func keyRef(k terms.Key) *seqpb.KeyRef {
	return &seqpb.KeyRef{Space: uint32(k.Space), Hi: k.Hi, Lo: k.Lo}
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
	refs := make([]*seqpb.KeyRef, len(keys))
	for i, k := range keys {
		refs[i] = keyRef(k)
	}
	late := time.NewTimer(streamWait)
	defer late.Stop()
	select {
	case st.held <- refs:
		return true
	case <-late.C:
	case <-t.ctx.Done():
	}
	return false
}
