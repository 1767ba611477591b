package state

import (
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
)

// session returns a session, and a refusal if it does not exist or has another incarnation.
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

// admitBatch accepts a batch of the current incarnation that is newer than all applied batches, and
// records its sequence number so that duplicates and earlier batches are rejected. Otherwise a
// delayed release could lower a bound below numbers that were issued since.
func (s *State) admitBatch(b *Batch) Refusal {
	ses, refusal := s.session(b.Session, b.Incarnation)
	if refusal == RefusedSession || refusal == RefusedIncarnation && !s.Bugs.SkipIncarnationFence {
		return refusal
	}
	if b.Seq <= ses.LastBatch && !s.Bugs.SkipBatchFence {
		return RefusedOldBatch
	}
	ses.LastBatch = max(ses.LastBatch, b.Seq)
	ses.Acted = ses.Incarnation
	return OK
}

// admit accepts an op only from the section's owner in the current epoch.
func (sec *SectionState) admit(session terms.SessionID, epoch terms.Epoch) Refusal {
	switch {
	case sec.Owner != session:
		return RefusedNotOwner
	case sec.Epoch != epoch:
		return RefusedEpoch
	}
	return OK
}

// Owns reports whether the key lies in one of this Set's ranges.
func (m *Meta) Owns(k terms.Key) bool { return sets.Has(m.Ranges, k.Space, k.Position()) }

// MaySpeak reports whether this Set may answer reads of the key's counter. It may not once the
// key's range is sealed, because the target Set may start serving before this Set learns of it. A
// closed Set may not either, because its state may be stale.
func (m *Meta) MaySpeak(k terms.Key) bool {
	if !m.Owns(k) || m.Closed != "" {
		return false
	}
	o := m.Out.holding(k)
	return o == nil || o.Phase != OutSealed
}

// admitKey is the fence for ranges. A key can be acquired, reserved or advanced only in the Set
// that owns its position, and only while its range is not frozen.
func (m *Meta) admitKey(k terms.Key) Refusal {
	switch {
	case !m.Owns(k):
		return RefusedRange
	case m.Out.holding(k) != nil:
		return RefusedFrozen
	}
	return OK
}
