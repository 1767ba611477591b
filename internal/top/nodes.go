package top

import (
	"context"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// storesTimeout bounds the wait for a Set's stores, so that a dead Set does not hide the others.
const storesTimeout = 2 * time.Second

// Ask sends a status request to the node at addr.
type Ask func(ctx context.Context, addr string, q *seqpb.StatusRequest) (*seqpb.StatusReply, error)

// Nodes are the running AllocSvrs of a cluster.
type Nodes struct {
	// Names is keyed by address, because a restarted node can briefly have two sessions.
	Names map[string]string
	// UnknownSets lists the Sets whose AllocSvrs could not be found.
	UnknownSets []string
}

// FindNodes returns the AllocSvrs of the given Sets, which come from a route table. Such a table
// is current only for the Set of the node that it came from, so with several Sets it asks their stores.
func FindNodes(ctx context.Context, sets []*seqpb.SetStatus, ask Ask) Nodes {
	allocs := make([][]*seqpb.AllocStatus, len(sets))
	var asked sync.WaitGroup
	for i, set := range sets {
		if allocs[i] = set.Allocs; len(sets) > 1 {
			asked.Go(func() { allocs[i] = currentAllocs(ctx, set, ask) })
		}
	}
	asked.Wait()
	nodes := Nodes{Names: map[string]string{}}
	for i, set := range sets {
		for _, n := range allocs[i] {
			nodes.Names[n.Addr] = n.Id
		}
		if allocs[i] == nil {
			nodes.UnknownSets = append(nodes.UnknownSets, set.Name)
		}
	}
	return nodes
}

// currentAllocs returns the AllocSvrs that the Set's first store to answer knows, or else those of the
// route table. It returns nil if it has learned nothing.
func currentAllocs(ctx context.Context, set *seqpb.SetStatus, ask Ask) []*seqpb.AllocStatus {
	ctx, cancel := context.WithTimeout(ctx, storesTimeout)
	var asked sync.WaitGroup
	defer asked.Wait()
	defer cancel()
	replies := make(chan *seqpb.StatusReply, len(set.Stores))
	for _, store := range set.Stores {
		asked.Go(func() {
			rep, _ := ask(ctx, store.Addr, &seqpb.StatusRequest{Local: true, NoProbes: true}) // Another store may answer.
			replies <- rep
		})
	}
	known := set.Allocs
	for range set.Stores {
		said := (<-replies).GetSets()
		switch {
		case len(said) != 1:
		case len(said[0].Allocs) > 0:
			return said[0].Allocs
		case known == nil: // A Set without AllocSvrs has no requests.
			known = []*seqpb.AllocStatus{}
		}
	}
	return known
}
