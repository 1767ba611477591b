package state

import (
	"slices"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// An AllocSvr proves a rollback of the stores by having used its session further than they know. It may bring that
// proof long after the stores have ended the session, so they remember how far each ended session had come.

// SessionProgress is how far a session has come.
type SessionProgress struct {
	ID          terms.SessionID
	Node        string
	Incarnation terms.Incarnation
	LastBatch   terms.BatchSeq
}

// endedMax limits Meta.Ended, to which each stop or loss of an AllocSvr adds. The oldest entry is dropped first.
const endedMax = 1000

func (ses *SessionState) progress() SessionProgress {
	return SessionProgress{ID: ses.ID, Node: ses.Node, Incarnation: ses.Incarnation, LastBatch: ses.LastBatch}
}

func (m *Meta) recordEnded(ses *SessionState) {
	if m.recordsEndedSessions() {
		m.Ended = slices.Concat(m.Ended[max(0, len(m.Ended)+1-endedMax):], []SessionProgress{ses.progress()})
	}
}

// ProgressOf returns how far a live or an ended session has come. It returns false if the stores do not know that.
func (m *Meta) ProgressOf(id terms.SessionID) (SessionProgress, bool) {
	if ses := m.Sessions[id]; ses != nil {
		return ses.progress(), true
	}
	if i := slices.IndexFunc(m.Ended, func(p SessionProgress) bool { return p.ID == id }); i >= 0 {
		return m.Ended[i], true
	}
	return SessionProgress{}, false
}
