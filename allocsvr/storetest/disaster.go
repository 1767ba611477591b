package storetest

import (
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// Data is a snapshot of the store's state.
type Data struct {
	meta  state.Meta
	keys  *state.MapKeys
	index uint64
}

// Data takes a snapshot of the store's state. It requires the default in-memory key storage.
func (s *Store) Data() *Data {
	s.mu.Lock()
	defer s.mu.Unlock()
	return &Data{s.state.Meta.Clone(), s.state.Keys.(*state.MapKeys).Clone(), s.index}
}

// PutBack restarts the store from a snapshot, which simulates a stale replica.
func (s *Store) PutBack(c *Data) {
	s.restart(func() {
		s.state, s.index = state.New(c.keys.Clone()), c.index
		s.state.Meta, s.state.Applied, s.state.Bugs = c.meta.Clone(), c.index, s.cfg.Bugs
	})
}

// BootstrapAgain wipes the Set and bootstraps it again with the given bootstrap ID.
func (s *Store) BootstrapAgain(bootstrapID string) {
	s.restart(func() {
		s.state, s.index = state.New(state.NewMapKeys()), 0
		s.bootstrap(bootstrapID)
	})
}

// restart simulates a store restart. It runs the given callback, clears the leader's in-memory
// state and breaks every stream.
func (s *Store) restart(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
	for _, st := range s.streams {
		st.down.close()
	}
	clear(s.streams)
	clear(s.heard)
	clear(s.beats)
	clear(s.revoking)
	for id := range s.state.Meta.Sessions {
		s.heard[id] = s.clock.Now()
	}
}

func (l *leader) endAll() {
	for id, st := range l.streams {
		st.push(&seqpb.SessionDown{Refusal: &seqpb.Refusal{Code: seqpb.RefusalCode_REFUSAL_SESSION_EXPIRED, Message: l.state.Meta.Closed}})
		delete(l.streams, id)
		delete(l.heard, id)
	}
}

// Closed returns the reason why the Set has stopped serving, or "" if it is serving.
func (s *Store) Closed() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.state.Meta.Closed
}

// ReportBootstrapID sets the bootstrap ID that the store at addr reports. An empty ID restores the default.
func (s *Store) ReportBootstrapID(addr, bootstrapID string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.bootstrapOverrides[addr] = bootstrapID
}

func (l *leader) bootstrapReply(addr string) *seqpb.FoundingReply {
	l.mu.Lock()
	defer l.mu.Unlock()
	rep := &seqpb.FoundingReply{ClusterId: ClusterID, Set: "s1", Founding: l.state.Meta.Genesis.BootstrapID}
	if f := l.bootstrapOverrides[addr]; f != "" {
		rep.Founding = f
	}
	return rep
}
