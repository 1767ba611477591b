package httpapi

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/router"
)

const (
	// A change of routes makes all clients ask at once. Those within freshFor share one lookup.
	freshFor      = time.Second
	lookupTimeout = time.Second
)

// RouteSource provides the routes of all Sets. A node is told only those of its own Set, so it asks the
// stores of the others when a client wants them.
type RouteSource struct {
	Hub *router.Hub
	// Own returns the name of the node's Set and that of its leader. Either is empty if unknown.
	Own func() (set, leader string)
	// Ask fetches the routes of a store of this cluster.
	Ask func(ctx context.Context, store string) (*seqpb.RouteTable, error)

	header atomic.Pointer[header]

	mu     sync.Mutex // guards others and their fields
	others map[string]*otherSet
}

type header struct {
	table       *router.Table
	set, leader string
	value       []string
}

type otherSet struct {
	// routes is the latest answer, which outlives failed lookups.
	routes *router.SetRoutes
	// done is closed when the running lookup ends, and is nil if there is none.
	done   chan struct{}
	ended  time.Time
	failed bool
}

// Header returns the value of the header Seqsvr-Routes, or nil. The caller must not change it.
func (s *RouteSource) Header() []string {
	t := s.Hub.Load()
	set, leader := s.Own()
	if h := s.header.Load(); h != nil && h.table == t && h.set == set && h.leader == leader {
		return h.value
	}
	routes := t.Set(set)
	if routes == nil {
		return nil
	}
	text := fmt.Sprintf("%d %s %d", t.Map.Version, set, routes.Version)
	for _, n := range slices.Backward(routes.Nodes) {
		if n.ID == leader && n.HTTPAddr != "" {
			text += " " + n.HTTPAddr
			break
		}
	}
	h := &header{t, set, leader, []string{text}}
	s.header.Store(h)
	return h.value
}

// Table returns the routes within lookupTimeout. It does not wait for a Set whose last lookup failed.
func (s *RouteSource) Table() (*routeTable, error) {
	own, _ := s.Own()
	if own == "" || !s.Hub.Load().Known() {
		return nil, status.Refusef(seqpb.Code_CODE_NOT_READY, "this node knows no routes yet")
	}
	for _, done := range s.startLookups(own) {
		<-done
	}
	t := s.Hub.Load()
	sets := slices.Clone(t.Sets)
	s.mu.Lock()
	for i, set := range sets {
		if other := s.others[set.Name]; other != nil {
			sets[i] = other.routes
		}
	}
	s.mu.Unlock()
	return tableOf(t, sets), nil
}

func (s *RouteSource) startLookups(own string) (awaited []chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	known := s.others
	s.others = map[string]*otherSet{}
	for _, set := range s.Hub.Load().Sets {
		if set.Name == own {
			continue
		}
		other := known[set.Name]
		if other == nil {
			other = &otherSet{routes: set}
		}
		s.others[set.Name] = other
		if other.done == nil && time.Since(other.ended) >= freshFor {
			other.done = make(chan struct{})
			go s.lookUp(set, other)
		}
		if other.done != nil && !other.failed {
			awaited = append(awaited, other.done)
		}
	}
	return awaited
}

// lookUp takes the first answer of a Set's stores. If that is stale, the Set's own nodes tell the client.
func (s *RouteSource) lookUp(set *router.SetRoutes, other *otherSet) {
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()
	answers := make(chan *router.SetRoutes, len(set.Stores))
	for _, store := range set.Stores {
		go func() { answers <- s.askStore(ctx, store, set.Name) }()
	}
	var found *router.SetRoutes
	for i := 0; i < len(set.Stores) && found == nil; i++ {
		select {
		case found = <-answers:
		case <-ctx.Done():
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if found != nil {
		other.routes = found
	}
	close(other.done)
	other.done, other.ended, other.failed = nil, time.Now(), found == nil
}

// askStore returns nil unless the store knows the Set's routes.
func (s *RouteSource) askStore(ctx context.Context, store, set string) *router.SetRoutes {
	reply, err := s.Ask(ctx, store)
	if err != nil {
		return nil
	}
	delta, err := router.ParseDelta(reply)
	if err != nil {
		return nil
	}
	t, err := router.FromDelta(delta)
	if err != nil || t.ClusterID != s.Hub.Load().ClusterID {
		return nil
	}
	if routes := t.Set(set); routes != nil && routes.Version > 0 {
		return routes
	}
	return nil
}
