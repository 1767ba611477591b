package state

import (
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
)

// session looks up a session, and rejects it if it does not exist or its incarnation differs from
// the given one.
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

// admitBatch accepts a batch only if it comes from the session's current incarnation and is newer
// than all applied batches. Otherwise a delayed batch could release a reserved range from which
// numbers have been issued since, and those numbers would be issued again.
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

// MaySpeak reports whether this Set may answer reads of the key's counter. It returns false once
// the key's range is sealed for migration, because the target Set may already be serving the key.
// It also returns false while the Set is closed, because its state may be stale.
func (m *Meta) MaySpeak(k terms.Key) bool {
	if !m.Owns(k) || m.Closed != "" {
		return false
	}
	o := m.Out.holding(k)
	return o == nil || o.Phase != OutSealed
}

// admitKey allows a key to be reserved or advanced only if this Set owns the key's range, and that
// range is not frozen for migration.
func (m *Meta) admitKey(k terms.Key) Refusal {
	switch {
	case !m.Owns(k):
		return RefusedRange
	case m.Out.holding(k) != nil:
		return RefusedFrozen
	}
	return OK
}
