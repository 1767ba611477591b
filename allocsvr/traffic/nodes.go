package traffic

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// StoresTimeout is the usual wait for a Set's stores. It is short, so that a dead Set does not hide the others.
const StoresTimeout = 2 * time.Second

// Ask sends a status request to the node at addr.
type Ask func(ctx context.Context, addr string, q *seqpb.StatusRequest) (*seqpb.StatusReply, error)

// Nodes are the running AllocSvrs of a cluster.
type Nodes struct {
	// Names is keyed by address, because a restarted node can briefly have two sessions.
	Names map[string]string
	// UnknownSets lists the Sets whose AllocSvrs could not be found.
	UnknownSets []string
	// Lost names the AllocSvrs whose lease has expired, and that have neither returned nor been removed.
	Lost []string
}

// FindNodes returns the AllocSvrs of the given Sets, which come from a route table. Such a table
// is current only for the Set of the node that it came from, so with several Sets it asks their stores.
// Only the stores know the lost nodes, so withLost makes it ask the stores of a single Set too.
// Each Set's stores must answer within the given time.
func FindNodes(ctx context.Context, sets []*seqpb.SetStatus, ask Ask, withLost bool, within time.Duration) Nodes {
	views := slices.Clone(sets)
	if len(sets) > 1 || withLost {
		var asked sync.WaitGroup
		for i, set := range sets {
			asked.Go(func() { views[i] = currentView(ctx, set, ask, within) })
		}
		asked.Wait()
	}
	nodes := Nodes{Names: map[string]string{}}
	for i, view := range views {
		for _, n := range view.Allocs {
			nodes.Names[n.Addr] = n.Id
		}
		for _, n := range view.Lost {
			nodes.Lost = append(nodes.Lost, n.Id)
		}
		if view.Allocs == nil {
			nodes.UnknownSets = append(nodes.UnknownSets, sets[i].Name)
		}
	}
	return nodes
}

// currentView returns the AllocSvrs that the Set's first store to answer knows, or else those of the
// route table. Its field Allocs is nil if it has learned nothing.
func currentView(ctx context.Context, set *seqpb.SetStatus, ask Ask, within time.Duration) *seqpb.SetStatus {
	ctx, cancel := context.WithTimeout(ctx, within)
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
	known := &seqpb.SetStatus{Allocs: set.Allocs}
	for range set.Stores {
		said := (<-replies).GetSets()
		if len(said) != 1 {
			continue
		}
		if len(said[0].Allocs) > 0 {
			return said[0]
		}
		known.Lost = said[0].Lost
		if known.Allocs == nil { // A Set without AllocSvrs has no requests.
			known.Allocs = []*seqpb.AllocStatus{}
		}
	}
	return known
}
