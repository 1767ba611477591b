package client

import (
	"maps"
	"time"

	"github.com/seqsvr/seqsvr/internal/backoff"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/router"
)

// Any AllocSvr of a Set can serve the keys of exact spaces. The client sends them all to one node
// so that they share batches, and switches to another node if that one fails or stops responding.
// Each allocation has a request ID, so it is safe to retry on the new node.

const (
	// The client waits for a reply for as long as recent ones took, but at least overdueAfterMin, before
	// it also tries another node. The wait doubles with each retry, up to overdueAfterMax.
	overdueAfterMin  = 250 * time.Millisecond
	overdueDoublings = 3
	overdueAfterMax  = overdueAfterMin << overdueDoublings
	// If a batch is overdue and its node is silent, the client avoids the node for avoidFailed. It uses the shorter
	// avoidSlow if the node still replies but does not commit, or if an attempt fails with an error (see
	// avoidIfFailed). The cause may then be only a leader election.
	avoidFailed = 10 * time.Second
	avoidSlow   = time.Second
)

// nodeFor returns the node that receives this client's calls for a Set's exact spaces. It returns
// the zero Node if the Set has no nodes.
func (s *setState) nodeFor(set *router.SetRoutes, random *lockedRand) router.Node {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range set.Nodes {
		if set.Nodes[i].Addr == s.chosen {
			return set.Nodes[i]
		}
	}
	if len(set.Nodes) == 0 {
		return router.Node{}
	}
	start := random.intN(len(set.Nodes))
	best := set.Nodes[start]
	for i := range set.Nodes {
		if n := set.Nodes[(start+i)%len(set.Nodes)]; s.avoided[n.Addr].Before(s.avoided[best.Addr]) {
			best = n
		}
	}
	s.chosen = best.Addr
	return best
}

func (s *setState) avoid(addr string, d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	maps.DeleteFunc(s.avoided, func(_ string, until time.Time) bool { return until.Before(now) })
	if until := now.Add(d); until.After(s.avoided[addr]) {
		s.avoided[addr] = until
	}
	if s.chosen == addr {
		s.chosen = ""
	}
}

func (s *setState) prefer(addr string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Now().After(s.avoided[addr]) {
		s.chosen = addr
	}
}

func spaceOf(t *router.Table, k terms.Key) *terms.Space {
	for i := range t.Spaces {
		if t.Spaces[i].ID == k.Space {
			return &t.Spaces[i]
		}
	}
	return nil
}

// lookup returns the route for a key. All keys of an exact space go to one node per Set.
//
// Just after a space becomes exact, calls whose request ID may be older than that still go to the
// key's owner. Only the owner can deduplicate a retry of a call made before the change.
func (r *routes) lookup(t *router.Table, k terms.Key, olderID bool) (route router.Route, exact bool, err error) {
	route, err = t.Lookup(k)
	sp := spaceOf(t, k)
	if err != nil || sp == nil || !sp.Exact {
		return route, false, err
	}
	if !olderID || !sp.Overlaps() {
		route.Owner = r.set(route.Set).nodeFor(t.Set(route.Set), r.opts.rand)
	}
	return route, true, nil
}

// freshIDs returns the positions of a batch's request IDs that the client has generated since the
// space last became exact. They matter only just after that switch, when a node sends any other ID to
// the key's owner.
func (r *routes) freshIDs(batch []*op) (positions []uint32) {
	t := r.hub.Load()
	sp := spaceOf(t, batch[0].id)
	if sp == nil || !sp.Exact || !sp.Overlaps() {
		return nil
	}
	for i, o := range batch {
		if o.hasID && !o.hasOlderID(t) {
			positions = append(positions, uint32(i))
		}
	}
	return positions
}

func (r *routes) lookupOp(t *router.Table, o *op) (router.Route, bool, error) {
	route, exact, err := r.lookup(t, o.id, o.hasOlderID(t))
	if o.call.unbatched != nil && o.code == seqpb.Code_CODE_NOT_OWNER { // The chosen node refused, so try the owner.
		route, err = t.Lookup(o.id)
	}
	return route, exact, err
}

// hasOlderID reports whether the request ID may have been used before the last switch of the key's
// space, and so may have been served from the owner's memory.
func (o *op) hasOlderID(t *router.Table) bool {
	if o.callersID || !o.hasID {
		return o.callersID
	}
	sp := spaceOf(t, o.id)
	return sp == nil || sp.SwitchedMS != o.generatedAfter
}

func (r *routes) avoidIfFailed(set, addr string, code seqpb.Code) {
	switch code {
	case seqpb.Code_CODE_UNAVAILABLE, seqpb.Code_CODE_NOT_READY, seqpb.Code_CODE_UNKNOWN_RESULT:
		r.set(set).avoid(addr, avoidSlow)
	}
}

// overdueAfter returns how long the client waits for a batch's reply before it sends the operations to
// another node too. That is safe only in an exact space, where all nodes share the request IDs, so the
// result is zero if the batch has any other key.
func (t *sentBatch) overdueAfter() time.Duration {
	doublings := 0
	for _, o := range t.batch {
		if !o.exact {
			return 0
		}
		doublings = max(doublings, min(o.unknown, overdueDoublings))
	}
	return backoff.Policy{First: max(t.window.Usual(), overdueAfterMin), Longest: overdueAfterMax}.Ceiling(doublings)
}
