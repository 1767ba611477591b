package sim

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seqsvr/seqsvr/chaos/sim/network"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// A leader that has lost its quorum must stop replicating. Otherwise it could accept stores that
// restarted from outdated disks, and later reject their real disks. No leader could then be
// elected.
func TestADeposedLeaderStopsReplicating(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	scenario := trap{
		tune: func(o *Options) { o.Sections, o.Stores = 1, 5 },
		play: func(p *play) {
			node, _ := p.mustAlloc(one, 5, 10*time.Second)
			p.expectLoss(node)
			staleDisks := p.copyDrives(p.storeIDs)
			p.mustAlloc(one, 5000, 10*time.Second)
			time.Sleep(3 * time.Second)

			leader := p.leader()
			majority := slices.DeleteFunc(slices.Clone(p.storeIDs), func(id string) bool { return id == leader })[:3]
			p.net.Hook(func(m *network.Message) network.Verdict {
				return network.Verdict{Drop: slices.Contains(majority, m.To)}
			})
			for _, id := range majority {
				p.crashStore(id, true)
			}
			time.Sleep(time.Second)
			p.must(p.leader() == "", "%s leads without a quorum", p.leader())

			var sent atomic.Int64
			p.net.Hook(func(m *network.Message) network.Verdict {
				if _, ok := m.Body.(*raft.AppendEntriesRequest); ok {
					sent.Add(1)
				}
				return network.Verdict{}
			})
			latestDisks := p.restartOn(majority, staleDisks, false)
			time.Sleep(10 * time.Second)
			if n := sent.Load(); n > 0 {
				p.t.Errorf("%d AppendEntries requests were sent while no store was the leader", n)
			}
			p.restartOn(majority, latestDisks, false)
			p.mustAlloc(one, 5, 15*time.Second)
		},
	}
	for seed := range uint64(8) {
		t.Run(fmt.Sprintf("seed=%d", seed+1), func(t *testing.T) {
			if violations := runPlay(t, seed+1, scenario, Bugs{}); len(violations) > 0 {
				t.Errorf("violations: %q", violations)
			}
		})
	}
}
