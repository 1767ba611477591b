package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/seqsvr/seqsvr/internal/health"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/node/internal/httpd"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/router"
)

// targetFinder lists the HTTP addresses of all nodes of the cluster, for Prometheus's HTTP discovery.
type targetFinder struct {
	dialer rpc.Dialer
	routes func(context.Context) (*router.Table, error)

	// mu guards last, and lets only one request at a time ask the stores.
	mu sync.Mutex
	// last is the previous result. A node that is down reports no address, but should stay a target.
	last map[nodeInSet][]string
}

type nodeInSet struct{ set, node string }

// find fails unless it knows the nodes of every Set. Prometheus then keeps its targets, whereas it would drop the
// nodes that a list lacks, and with them the alerts about their Set.
func (f *targetFinder) find(ctx context.Context) ([]httpd.TargetGroup, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()
	t, err := f.routes(ctx)
	if err != nil {
		return nil, err
	}
	if !t.Known() {
		return nil, errors.New("this node knows no routes yet")
	}
	ask := func(ctx context.Context, addr string) (*seqpb.StatusReply, error) {
		return f.dialer.Status(ctx, addr, &seqpb.StatusRequest{})
	}
	sets := notify.Parallel(t.Sets, func(s *router.SetRoutes) health.Set {
		said, _ := health.Gather(ctx, s.Name, s.Stores, ask)
		return said
	})
	for i, set := range sets {
		// Stores that have started without their volumes are closed, and know of no other node.
		if set.SetStatus == nil || set.Closed != "" {
			return nil, fmt.Errorf("the nodes of Set %s are unknown, because it is closed or does not answer: see seqctl status", t.Sets[i].Name)
		}
	}
	f.last = addressesOf(sets, f.last)
	return groupByPool(f.last), nil
}

// addressesOf returns the HTTP addresses of each node. A store or a named AllocSvr that is down keeps its last ones.
func addressesOf(sets []health.Set, last map[nodeInSet][]string) map[nodeInSet][]string {
	found := map[nodeInSet][]string{}
	for _, set := range sets {
		var expected []string
		add := func(node, addr string) {
			if at := (nodeInSet{set.Name, node}); addr != "" {
				found[at] = append(found[at], addr)
			}
		}
		for _, n := range set.Stores {
			add(n.Id, n.Report.GetHttpAddr())
			expected = append(expected, n.Id)
		}
		for _, n := range set.Allocs {
			add(n.Id, n.HttpAddr)
		}
		for _, n := range set.Lost {
			expected = append(expected, n.Id)
		}
		for _, node := range expected {
			if at := (nodeInSet{set.Name, node}); found[at] == nil && terms.PoolOf(node) == "" {
				found[at] = last[at]
			}
		}
	}
	return found
}

// groupByPool gives the members of a pool the label "pool", by which alert rules tell them from lasting nodes.
func groupByPool(nodes map[nodeInSet][]string) []httpd.TargetGroup {
	byPool := map[string][]string{}
	for at, addrs := range nodes {
		pool := terms.PoolOf(at.node)
		byPool[pool] = append(byPool[pool], addrs...)
	}
	groups := []httpd.TargetGroup{}
	for _, pool := range slices.Sorted(maps.Keys(byPool)) {
		slices.Sort(byPool[pool])
		group := httpd.TargetGroup{Targets: slices.Compact(byPool[pool])}
		if pool != "" {
			group.Labels = map[string]string{"pool": pool}
		}
		groups = append(groups, group)
	}
	return groups
}
