package state

import (
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
)

// session returns a live session, and refuses a sender that is not its current incarnation.
func (m *Meta) session(id terms.SessionID, incarnation terms.Incarnation) (*SessionState, Refusal) {
	ses, ok := m.Sessions[id]
	if !ok {
		return nil, RefusedSession
	}
	if ses.Incarnation != incarnation {
		return ses, RefusedIncarnation
	}
	return ses, OK
}

// admitBatch rejects a batch that is a duplicate, arrives out of order, or was sent before the
// AllocSvr reconnected. Such a batch could release numbers that have since been issued. It records
// the number of a batch that it admits, so the attempt that a retry replaces can never be applied.
func (s *State) admitBatch(b *Batch) Refusal {
	ses, refusal := s.session(b.Session, b.Incarnation)
	if refusal == RefusedSession {
		return refusal
	}
	if refusal == RefusedIncarnation && !s.Bugs.SkipIncarnationFence {
		return refusal
	}
	if b.Seq <= ses.LastBatch && !s.Bugs.SkipBatchFence {
		return RefusedOldBatch
	}
	ses.LastBatch = max(ses.LastBatch, b.Seq)
	ses.Acted = ses.Incarnation
	return OK
}

// admit is the fence: only the section's owner, in the current epoch, may reserve or release its
// keys. The epoch matters even if the session is the same, because the section may have had another
// owner in between.
func (sec *SectionState) admit(session terms.SessionID, epoch terms.Epoch) Refusal {
	switch {
	case sec.Owner != session:
		return RefusedNotOwner
	case sec.Epoch != epoch:
		return RefusedEpoch
	}
	return OK
}

// Owns reports whether the key lies in one of this Set's ranges. No Set owns a key of a dropped space, so
// such a key is treated like one that has migrated away: it cannot be read or changed, and may be swept.
func (m *Meta) Owns(k terms.Key) bool {
	return sets.Has(m.Ranges, k.Space, k.Position()) && !terms.IsDropped(m.Spaces(), k.Space)
}

// MaySpeak reports whether this Set may answer reads of a key's counter. It returns false if the
// stored value could be stale: the Set is closed, does not own the key, or may already have
// handed it to another Set.
func (m *Meta) MaySpeak(k terms.Key) bool {
	if !m.Owns(k) || m.Closed != "" {
		return false
	}
	o := m.Out.holding(k)
	return o == nil || o.Phase != OutSealed
}

// admitKey allows changes to a key only if this Set owns it and has not frozen it for migration. No
// two Sets pass this check for one key at the same time; the package comment says why.
func (m *Meta) admitKey(k terms.Key) Refusal {
	switch {
	case !m.Owns(k):
		return RefusedRange
	case m.Out.holding(k) != nil:
		return RefusedFrozen
	}
	return OK
}
