package leader

import (
	"maps"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/internal/lease"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/raftnode"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

const (
	// releaseHold is how long sections stay unassigned after a call to ReleaseAll. If the Set has
	// not shut down by then, they are assigned again.
	releaseHold = 2 * time.Second
	// returnWait is how long a leader waits, after a restart of the whole Set, for the sections'
	// previous owners to reconnect. After an election, it expects their planned owners for as long.
	returnWait = 2 * time.Second
)

// ReleaseAll makes all AllocSvrs release their sections, because the Set is about to lose its
// quorum. Call it repeatedly until it returns true.
func (l *Leader) ReleaseAll() (done bool, err error) {
	t := l.acting()
	if t == nil {
		return false, raftnode.ErrNotLeader
	}
	defer t.poke()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.releaseUntil = l.cfg.Clock.Now() + releaseHold
	return t.released, nil
}

// Releasing reports whether the AllocSvrs are being made to release all sections for a shutdown.
// This state is not replicated, so a leadership transfer would lose it.
func (l *Leader) Releasing() bool {
	t := l.acting()
	if t == nil {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return l.cfg.Clock.Now() < t.releaseUntil
}

// dropStaleReleases forgets which sections an AllocSvr gave up, once it owns a section again.
func (s *situation) dropStaleReleases() {
	for _, sec := range s.meta.Sections {
		if l := s.loads[sec.Owner]; l != nil {
			l.released = nil
		}
	}
}

// allReleased reports whether all sections have been released. It ignores sessions whose leases
// have expired, because they cannot release anything.
func (s *situation) allReleased() bool {
	waitsFor := func(id terms.SessionID) bool {
		return id != 0 && !slices.ContainsFunc(s.expired, func(e lease.Session) bool { return e.ID == id })
	}
	// Wait until each AllocSvr confirms in a heartbeat that it owns no section. A committed release
	// is not enough, because the AllocSvr may not have received the reply yet.
	for id := range s.meta.Sessions {
		if l := s.loads[id]; l != nil && l.released == nil && waitsFor(id) {
			return false
		}
	}
	return !slices.ContainsFunc(s.meta.Sections, func(sec state.SectionState) bool { return waitsFor(sec.Owner) }) && len(s.leavers()) == 0
}

// awaitsPreviousOwners reports whether the leader should delay assigning sections after a restart.
// The leader waits for every AllocSvr to report which sections it owned, in order to give it the
// same sections again.
func (s *situation) awaitsPreviousOwners() bool {
	if s.now >= s.returnBy || anySectionHasOwner(s.meta) {
		return false
	}
	// Track reports by node name, because a rebooted node has both a new and an old session.
	reported := map[string]bool{}
	for id, session := range s.meta.Sessions {
		reported[session.Node] = reported[session.Node] || s.loads[id] != nil
	}
	return slices.Contains(slices.Collect(maps.Values(reported)), false)
}

// previousOwner returns the session that last owned a section, or 0 if unknown. That session is the
// preferred next owner, because it may still remember the section's recent request IDs.
func (s *situation) previousOwner(section terms.Section) terms.SessionID {
	for id, l := range s.loads {
		if epoch, ok := l.released[section]; ok && epoch == s.meta.Sections[section].Epoch {
			return id
		}
	}
	return 0
}

func releasedOf(hb *seqpb.Heartbeat, sections uint32) map[terms.Section]terms.Epoch {
	if len(hb.LastEpoch) != int(sections) {
		return nil
	}
	released := map[terms.Section]terms.Epoch{}
	for i, epoch := range hb.LastEpoch {
		if epoch != 0 {
			released[terms.Section(i)] = terms.Epoch(epoch)
		}
	}
	return released
}
