package chaos

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/chaos/faults"
	"github.com/seqsvr/seqsvr/chaos/load"
	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/lease"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node/cluster"
)

func TestMain(m *testing.M) {
	defer testenv.RemoveBinaries()
	m.Run()
}

const readyWithin = 30 * time.Second

type fleet struct {
	faults.Cluster
	p      *cluster.Processes
	client *client.Client
}

// productionLease gives a cluster production's timeouts. Tests of failovers and handovers use it,
// because their bounds are promised for those timeouts.
const productionLease = lease.DefaultTTL

func startProcesses(t *testing.T, o cluster.ProcessOptions) *fleet {
	t.Helper()
	o.Bin = testenv.Binaries(t, "storesvr", "allocsvr")
	o.LeaseTTL, o.RaftTimeout = cluster.TolerantTimeouts(o.LeaseTTL, o.RaftTimeout, o.Stores)
	if o.Dir == "" {
		o.Dir = cluster.MemoryDir(t)
	}
	ctx, cancel := context.WithTimeout(t.Context(), readyWithin)
	defer cancel()
	p, err := cluster.StartProcesses(ctx, o)
	must(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			p.Logs(t.Output(), 4<<10)
		}
		p.Stop()
	})
	return &fleet{Cluster: faults.Processes(p, o.LeaseTTL), p: p, client: dialClient(t, p.Addrs()...)}
}

// targets returns n clients, each with its own connections.
func (f *fleet) targets(t *testing.T, n int) []load.Target {
	t.Helper()
	return dial(t, n, f.p.Addrs()...)
}

func (f *fleet) process(node string) *cluster.Process {
	for _, ps := range [][]*cluster.Process{f.p.Allocs, f.p.Stores} {
		for _, p := range ps {
			if p.ID == node {
				return p
			}
		}
	}
	panic(fmt.Sprintf("no node %q", node))
}

func (f *fleet) listenPorts() []listenPort {
	a, s := f.p.Allocs[0], f.p.Stores[0]
	return []listenPort{
		{name: "allocsvr", addr: a.RPCAddr, grpc: true},
		{name: "allocsvr redis", addr: a.RedisAddr},
		{name: "allocsvr http", addr: a.HTTPAddr},
		{name: "storesvr", addr: s.RPCAddr, grpc: true},
		{name: "storesvr raft", addr: s.RaftAddr},
		{name: "storesvr http", addr: s.HTTPAddr},
	}
}
