package leader

import (
	"time"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// Before the gaps of a loss are recorded, the next owners get the chance to load the lost keys.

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
		t.awaitLoads(len(todo))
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

// prefetchedSpaces returns the ordinary spaces whose keys the new owners must be told to prefetch. They
// take over the others by themselves.
func (t settler) prefetchedSpaces() (spaces []terms.Space, takeovers bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	resident := map[string]int{}
	for _, ld := range t.loads {
		for _, st := range ld.steps {
			if st.GetResident() {
				resident[st.Space]++
			}
		}
	}
	takeovers = len(resident) > 0
	// A state machine failure is reported elsewhere.
	_ = t.l.group.Read(func(st *state.State) {
		for _, sp := range st.Spaces() {
			if !sp.Exact && (!takeovers || resident[sp.Name] < len(t.loads)) {
				spaces = append(spaces, sp)
			}
		}
	})
	return spaces, takeovers
}

// awaitLoads waits until no page of a takeover has been read for prefetchWait. It also returns once
// there are more unclean epochs than known, or losses in quick succession could keep it waiting for ever.
func (t settler) awaitLoads(known int) {
	reads, quietSince := t.l.grantedReads.Load(), time.Now()
	for time.Since(quietSince) < prefetchWait && t.countUnclean() <= known && notify.Pause(t.ctx, prefetchWait/20) {
		if now := t.l.grantedReads.Load(); now != reads {
			reads, quietSince = now, time.Now()
		}
	}
}
