package state

import (
	"fmt"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// Closing a Set skips this many session IDs, section epochs and route versions. If the stores were
// rolled back, nodes and clients may already have seen higher values, and would ignore lower ones
// as outdated.
const (
	sessionsSkipped = 1 << 32
	epochsSkipped   = 1_000_000
	versionsSkipped = 1 << 32
)

// apply closes the Set and ends all sessions, so that no key can be reserved until the Set is
// reopened. A Set that is already closed keeps its original reason.
func (c Close) apply(s *State, index uint64, rep *Reply) Refusal {
	if !validText(c.Reason) {
		rep.Detail = "the reason is missing or too long"
		return RefusedInvalid
	}
	if s.Meta.Closed != "" {
		return OK
	}
	s.Meta.Closed = c.Reason
	index += versionsSkipped
	if !s.Bugs.CloseKeepsSessions {
		for id := range s.Meta.Sessions {
			s.end(index, id)
		}
	}
	s.Meta.NextSession += sessionsSkipped
	for i := range s.Meta.Sections {
		st := &s.Meta.Sections[i]
		st.Epoch += epochsSkipped
		s.sectionChanged(index, st)
	}
	return OK
}

// apply opens the Set and adds the restore margin to every counter. It also unfreezes any frozen
// migration chunk, because the target Set's copy of the chunk lacks the margin.
func (c Reopen) apply(s *State, index uint64, rep *Reply) Refusal {
	switch {
	case s.Meta.Closed == "":
		return RefusedOpen
	case c.Margin > terms.MaxSeq-s.Meta.Untouched:
		rep.Detail = "the margin is too large"
		return RefusedInvalid
	}
	for id, o := range s.Meta.Out {
		if o.Phase == OutFrozen && !s.Bugs.ReopenKeepsFrozen {
			s.Meta.Out[id] = o.thawed()
		}
	}
	fence := s.CutoverFence()
	keepFence := c.Restores != nil && fence != terms.Key{} && s.admitKey(fence) == OK
	var turn Record
	if keepFence {
		turn = s.touch(fence)
	}
	s.Meta.Closed = ""
	s.Meta.Raised += c.Margin
	s.Meta.Untouched += c.Margin
	s.Meta.RouteVersion = index
	if s.ClusterVersion() >= RoundVersion {
		s.SkipDirectoryVersions()
	}
	if keepFence {
		s.put(fence, turn)
	}
	if c.Restores != nil {
		s.addRestores(*c.Restores)
	}
	if s.OnGrowth != nil {
		s.OnGrowth(terms.Key{}, uint64(c.Margin), true)
	}
	return OK
}

// directoryVersionsSkipped exceeds the number of directory changes that a rollback can plausibly
// lose.
const directoryVersionsSkipped = 1 << 20

// SkipDirectoryVersions increases the versions of the Set map and the user list past any that were
// published before a data loss. Otherwise nodes and clients would keep their cached copies, and
// ignore later changes as outdated.
func (m *Meta) SkipDirectoryVersions() {
	if m.Directory == nil {
		return
	}
	m.Directory.Map.Version += directoryVersionsSkipped
	m.Published = m.Directory.Published
	if m.Users.Version > 0 {
		m.Users.Version += directoryVersionsSkipped
	}
}

// isStale reports whether an AllocSvr has received the reply to a batch that this state has not
// applied, which proves that the stores were rolled back.
func (m *Meta) isStale(id terms.SessionID, incarnation terms.Incarnation, acked terms.BatchSeq) bool {
	if acked == 0 {
		return false
	}
	ses, ok := m.Sessions[id]
	if !ok {
		return id > m.NextSession
	}
	return incarnation > ses.Incarnation || acked > ses.LastBatch
}

func (s *State) closeAsStale(index uint64, id terms.SessionID, acked terms.BatchSeq, rep *Reply) Refusal {
	Close{Reason: fmt.Sprintf(
		"session %d was answered batch %d, which the stores do not know: an old copy of their data was put back", id, acked)}.apply(s, index, rep)
	rep.Detail = s.Meta.Closed
	return RefusedOldStore
}

// A Set whose state may be older than the numbers it has issued is closed, and then reopened with a
// restore margin that is added to every counter. The margin is applied lazily. Each record stores
// the Set's total margin at the time it was written (Record.Raised), and any margin added since is
// applied on access, as a gap. A key without a record starts at Meta.Untouched. Every read and
// write of a record that this Set serves must therefore use the functions below.

// record returns a key's record with any pending restore margin added. It also returns the gap that
// the margin creates, or zero if there is none. Neither is stored yet.
func (s *State) record(k terms.Key) (rec Record, hole Gap) { return s.withMargin(s.Keys.Get(k)) }

// withMargin adds any pending restore margin to a record, and also returns the resulting gap. A key
// that an AllocSvr is serving never has a pending margin, because margins are added only while the
// Set is closed and no key is reserved.
func (s *State) withMargin(rec Record, known bool) (Record, Gap) {
	by := s.pendingMargin(&rec, known)
	if by == 0 {
		return rec, Gap{}
	}
	to := min(rec.Bound+by, terms.MaxSeq)
	hole := Gap{From: rec.Floor + 1, To: to, Cause: CauseRestore, Epoch: rec.Epoch}
	if to == rec.Floor {
		hole = Gap{} // the counter was already at MaxSeq
	}
	return Record{
		Floor: to, Bound: to, Raised: s.Meta.Raised,
		HoleAtFloor: rec.HoleAtFloor || hole != Gap{}, Moved: rec.Moved,
	}, hole
}

func (s *State) pendingMargin(rec *Record, known bool) terms.Seq {
	switch {
	case s.Bugs.ForgetRaise:
		return 0
	case !known:
		return s.Meta.Untouched
	}
	return s.Meta.Raised - rec.Raised
}

// touch returns a key's record for a command that may change it. It first stores any pending
// restore margin, which reads already include.
func (s *State) touch(k terms.Key) (rec Record) {
	var known bool
	if rec, known = s.Keys.Get(k); !known || rec.Raised != s.Meta.Raised {
		s.storeMargin(k, &rec, known)
	}
	return rec
}

func (s *State) storeMargin(k terms.Key, rec *Record, known bool) {
	if s.pendingMargin(rec, known) == 0 {
		return
	}
	var hole Gap
	if *rec, hole = s.withMargin(*rec, known); hole.To != 0 {
		declare(s.Keys, k, hole)
	}
	s.put(k, *rec)
}

// put stores a record, which must already include all restore margins.
func (s *State) put(k terms.Key, rec Record) {
	rec.Raised = s.Meta.Raised
	s.Keys.Put(k, rec)
}

// Gaps returns a key's gaps, including the gap from a restore margin that is not stored yet. The
// caller must not modify the slice.
func (s *State) Gaps(k terms.Key) []Gap {
	gaps := s.Keys.Gaps(k)
	if _, hole := s.record(k); hole.To != 0 {
		return withGap(gaps, hole)
	}
	return gaps
}
