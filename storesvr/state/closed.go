package state

import (
	"fmt"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// These amounts are added to session IDs, fencing tokens and route table versions when a Set
// closes. The Set may have lost data, and must not reuse a value that it gave out before.
const (
	sessionsSkipped = 1 << 32
	epochsSkipped   = 1_000_000
	versionsSkipped = 1 << 32
)

// apply closes the Set and ends all sessions. If it is already closed, the original reason is kept.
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
	s.Meta.Ended = nil // The margin of the reopening covers whatever a later AllocSvr could prove.
	for i := range s.Meta.Sections {
		st := &s.Meta.Sections[i]
		if st.Packed { // An owner may have accepted the parcel in the part of the history that was lost.
			s.forfeit(index, terms.Section(i))
		}
		st.Epoch += epochsSkipped
		s.sectionChanged(index, st)
	}
	return OK
}

// apply reopens the Set, and adds the restore margin to every counter. It also aborts each
// outgoing migration chunk that is not yet sealed, because the target's copy of the counters lacks
// the margin.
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
	s.Meta.Margins += c.Margin
	s.Meta.Untouched += c.Margin
	s.Recovery.Exempt = nil
	if c.Exempt != nil && len(*c.Exempt) > 0 {
		s.Recovery.Exempt = *c.Exempt
	}
	s.Meta.RouteVersion = index
	if s.skipsDirectoryVersions() {
		s.SkipDirectoryVersions()
	}
	if keepFence {
		s.put(fence, turn)
	}
	if c.Restores != nil {
		s.addRestores(*c.Restores)
	}
	if c.Ancestors != nil {
		s.Recovery.Ancestors = *c.Ancestors
	}
	if s.OnGrowth != nil {
		s.OnGrowth(terms.Key{}, uint64(c.Margin), true)
	}
	return OK
}

// directoryVersionsSkipped is added to the directory's version numbers after a data loss. It
// exceeds any plausible number of lost changes.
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

// isStale reports whether the stores were rolled back. The evidence is a batch that was
// acknowledged to an AllocSvr but is missing from this state.
func (m *Meta) isStale(id terms.SessionID, incarnation terms.Incarnation, acked terms.BatchSeq) bool {
	if acked == 0 {
		return false
	}
	ses, ok := m.ProgressOf(id)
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

// After a data loss, a restore margin is added to every counter so that no number is issued twice.
// This is done lazily. Each record stores the total margin that it already includes
// (Record.Margins). The rest is added on access, and recorded as a gap. A key without a record
// starts at UntouchedIn. Every access to a record that this Set serves must therefore use the
// functions below.

// record returns a key's record, with the counter increased by any restore margin not yet
// applied to it. It also returns the numbers skipped as a result, if any. It stores nothing.
func (s *State) record(k terms.Key) (Record, Gap) {
	rec, known := s.keys().Get(k)
	return s.withMargin(k, rec, known)
}

// withMargin adds the margin of any restore that the record has missed, and returns the
// skipped numbers. No AllocSvr can be serving such a key, because a restore ends all sessions.
func (s *State) withMargin(k terms.Key, rec Record, known bool) (Record, Gap) {
	by := s.pendingMargin(k, &rec, known)
	if by == 0 {
		return rec, Gap{}
	}
	to := min(rec.Bound+by, terms.MaxSeq)
	gap := Gap{From: rec.Floor + 1, To: to, Cause: CauseRestore, Epoch: rec.Epoch}
	if to == rec.Floor {
		gap = Gap{}
	}
	return Record{
		Floor: to, Bound: to, Margins: s.Meta.Margins,
		GapAtFloor: rec.GapAtFloor || gap != Gap{}, Moved: rec.Moved,
	}, gap
}

func (s *State) pendingMargin(k terms.Key, rec *Record, known bool) terms.Seq {
	switch {
	case s.Bugs.ForgetMargin, s.isExempt(k.Space):
		return 0
	case !known:
		return s.UntouchedIn(k.Space)
	}
	return s.Meta.Margins - rec.Margins
}

// touch returns a key's record. If a restore margin has not been added to the counter yet,
// touch first adds it and saves the record.
func (s *State) touch(k terms.Key) (rec Record) {
	rec, known := s.keys().Get(k)
	if !known || rec.Margins != s.Meta.Margins {
		s.storeMargin(k, &rec, known)
	}
	return rec
}

func (s *State) storeMargin(k terms.Key, rec *Record, known bool) {
	if s.pendingMargin(k, rec, known) == 0 {
		return
	}
	var gap Gap
	*rec, gap = s.withMargin(k, *rec, known)
	if gap.To != 0 {
		declare(s.keys(), k, gap)
	}
	s.put(k, *rec)
}

// put stores a record, whose counter must already include the increases from all restores.
func (s *State) put(k terms.Key, rec Record) {
	rec.Margins = s.Meta.Margins
	s.keys().Put(k, rec)
	s.reportChange(k, rec)
}

// Gaps returns a key's gaps. It includes those that are not stored yet, but that Lookup already
// skips: a restore margin, and the reservation of a lost owner. The caller must not modify the
// slice.
func (s *State) Gaps(k terms.Key) []Gap {
	gaps := s.keys().Gaps(k)
	rec, margin := s.record(k)
	if margin.To != 0 {
		return WithGap(gaps, margin)
	}
	sec := k.Section(s.Genesis.Sections)
	if rec.Floor < rec.Bound && s.lost(sec, k, rec) && !s.Bugs.HidePendingLoss {
		return WithGap(gaps, s.lossOf(sec, rec))
	}
	return gaps
}

// Bound returns the highest number that a key may have issued.
func (s *State) Bound(k terms.Key) terms.Seq {
	rec, _ := s.record(k)
	return rec.Bound
}
