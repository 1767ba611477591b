package storetest

import (
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// SessionOf returns a node's latest session, or 0 if it has none.
func (s *Store) SessionOf(node string) terms.SessionID {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.sessionOf(node)
}

func (l *leader) sessionOf(node string) (id terms.SessionID) {
	for i, ses := range l.state.Meta.Sessions {
		if ses.Node == node {
			id = max(id, i)
		}
	}
	return id
}

// Assign gives unowned sections to a node; all of them if none are named.
func (s *Store) Assign(node string, secs ...terms.Section) {
	s.mu.Lock()
	defer s.mu.Unlock()
	to := s.sessionOf(node)
	if len(secs) == 0 {
		for i := range s.state.Meta.Sections {
			secs = append(secs, terms.Section(i))
		}
	}
	var as []state.Assignment
	for _, sec := range secs {
		as = append(as, state.Assignment{Section: sec, To: to})
	}
	s.apply(state.Assign{Assignments: as})
	s.changed()
}

// Move takes the sections from their owners and gives them to the named node. If the name is empty,
// they stay unassigned.
func (s *Store) Move(node string, secs ...terms.Section) {
	s.mu.Lock()
	defer s.mu.Unlock()
	to := terms.SessionID(0)
	if node != "" {
		to = s.sessionOf(node)
	}
	for _, sec := range secs {
		s.revoking[sec] = to
	}
	s.changed()
}

// Keep cancels the handover of the given sections, so that they stay with their owners. A real
// leader never does this.
func (s *Store) Keep(secs ...terms.Section) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, sec := range secs {
		delete(s.revoking, sec)
	}
	s.changed()
}

// Owner returns the name of a section's owner, or "" if it has none, and the section's epoch.
func (s *Store) Owner(sec terms.Section) (node string, e terms.Epoch) {
	s.mu.Lock()
	defer s.mu.Unlock()
	st := s.state.Meta.Sections[sec]
	if ses := s.state.Meta.Sessions[st.Owner]; ses != nil {
		node = ses.Node
	}
	return node, st.Epoch
}

// Record returns the stored record of a key.
func (s *Store) Record(k terms.Key) state.Record {
	s.mu.Lock()
	defer s.mu.Unlock()
	r, _ := s.state.Keys.Get(k)
	return r
}

// Apply applies an arbitrary command to the state machine.
func (s *Store) Apply(c state.Command) state.Reply {
	s.mu.Lock()
	defer s.mu.Unlock()
	rep := s.apply(c)
	s.changed()
	return rep
}

// Check verifies the state machine's invariants.
func (s *Store) Check() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return state.Check(s.state)
}

// Executed returns all batches applied or rejected so far.
func (s *Store) Executed() []state.Batch {
	s.mu.Lock()
	defer s.mu.Unlock()
	return append([]state.Batch(nil), s.executed...)
}

// Expire ends a node's session immediately, as if its lease had expired.
func (s *Store) Expire(node string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	id := s.sessionOf(node)
	st := s.streams[id]
	s.expire(id)
	delete(s.streams, id)
	s.changed()
	if st != nil {
		st.push(&seqpb.SessionDown{Refusal: &seqpb.Refusal{Code: seqpb.RefusalCode_REFUSAL_SESSION_EXPIRED, Message: "lease ran out"}})
	}
}

// Refuse makes the store reject every handshake as coming from the wrong cluster, with the given
// message. An empty message turns this off.
func (s *Store) Refuse(text string) { s.mu.Lock(); s.refused = text; s.mu.Unlock() }

// SetReady(false) makes the store reject handshakes and batches with NOT_READY.
func (s *Store) SetReady(ready bool) { s.mu.Lock(); s.unready = !ready; s.mu.Unlock() }

// Put overwrites a key's record directly, bypassing the state machine.
func (s *Store) Put(k terms.Key, r state.Record) { s.mu.Lock(); s.state.Keys.Put(k, r); s.mu.Unlock() }
