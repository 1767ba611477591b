package state

import (
	"fmt"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// What a closing Set leaves out: session ids, epochs of each section, and versions of the
// routes. If its state is an old copy, they were given out in the time that it does not
// know, and whoever holds them would take anything lower for old news.
const (
	sessionsSkipped = 1 << 32
	epochsSkipped   = 1_000_000
	versionsSkipped = 1 << 32
)

// apply ends all sessions, and with them every owner; until Reopen nobody acquires a key.
// A Set that is closed already keeps its first reason.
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

// apply raises every counter by the margin. A part that is frozen
// thaws, since its records are not what was compared any more.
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

// directoryVersionsSkipped is more than the changes that a directory can have lost.
const directoryVersionsSkipped = 1 << 20

// SkipDirectoryVersions makes the directory's Set map and user list newer than any that it
// published before it lost data. Otherwise nodes and clients would keep those, and ignore or
// reject later changes.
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

// forgot: the sender has the answer to a batch that this state does not know. So
// this state is an old copy, put back after the batch was applied.
func (m *Meta) forgot(id terms.SessionID, incarnation terms.Incarnation, acked terms.BatchSeq) bool {
	if acked == 0 {
		return false
	}
	ses, ok := m.Sessions[id]
	if !ok {
		return id > m.NextSession
	}
	return incarnation > ses.Incarnation || acked > ses.LastBatch
}

// closeOldStore closes the Set on the word of one session that this state has forgotten.
func (s *State) closeOldStore(index uint64, id terms.SessionID, acked terms.BatchSeq, rep *Reply) Refusal {
	Close{Reason: fmt.Sprintf(
		"session %d was answered batch %d, which the stores do not know: an old copy of their data was put back", id, acked)}.apply(s, index, rep)
	rep.Detail = s.Meta.Closed
	return RefusedOldStore
}

// A Set whose state may be older than what was issued from it is closed, and reopened with
// a margin: every counter goes on so much higher. That is not written to each record.
// A record says how much the Set had been raised when it was written (Record.Raised), and
// counts as raised by the rest, with a declared hole; a key without a record counts as
// one that stands at Meta.Untouched. So every read and every write of a record that this
// Set serves goes through what follows.

// record is what is known of a key. hole is what belongs to its ledger and is not
// written there yet; zero if there is none.
func (s *State) record(k terms.Key) (rec Record, hole Gap) { return s.raise(s.Keys.Get(k)) }

// raise is what a record counts as now. No owner at work has a record that changes here:
// all sessions end when the Set closes, and while it is closed nobody acquires a key.
func (s *State) raise(rec Record, known bool) (Record, Gap) {
	by := s.behind(&rec, known)
	if by == 0 {
		return rec, Gap{}
	}
	to := min(rec.Bound+by, terms.MaxSeq)
	hole := Gap{From: rec.Floor + 1, To: to, Cause: CauseRestore, Epoch: rec.Epoch}
	if to == rec.Floor {
		hole = Gap{} // it had reached the last number before
	}
	return Record{
		Floor: to, Bound: to, Raised: s.Meta.Raised,
		HoleAtFloor: rec.HoleAtFloor || hole != Gap{}, Moved: rec.Moved,
	}, hole
}

// behind is by how much a record is to be raised.
func (s *State) behind(rec *Record, known bool) terms.Seq {
	switch {
	case s.Bugs.ForgetRaise:
		return 0
	case !known:
		return s.Meta.Untouched
	}
	return s.Meta.Raised - rec.Raised
}

// touch is record for a command that may change the key: what the record counts as is
// written first. It says the same before and after.
func (s *State) touch(k terms.Key) (rec Record) {
	var known bool
	if rec, known = s.Keys.Get(k); !known || rec.Raised != s.Meta.Raised {
		s.writeRaise(k, &rec, known)
	}
	return rec
}

func (s *State) writeRaise(k terms.Key, rec *Record, known bool) {
	if s.behind(rec, known) == 0 {
		return
	}
	var hole Gap
	if *rec, hole = s.raise(*rec, known); hole.To != 0 {
		declare(s.Keys, k, hole)
	}
	s.put(k, *rec)
}

// put writes a record as it counts now.
func (s *State) put(k terms.Key, rec Record) {
	rec.Raised = s.Meta.Raised
	s.Keys.Put(k, rec)
}

// Gaps is the ledger of a key. The caller must not change it.
func (s *State) Gaps(k terms.Key) []Gap {
	gaps := s.Keys.Gaps(k)
	if _, hole := s.record(k); hole.To != 0 {
		return withGap(gaps, hole)
	}
	return gaps
}
