package connlimit

import (
	"syscall"
	"testing"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func limitDescriptors(t *testing.T, n uint64) {
	var was syscall.Rlimit
	testenv.Must(t, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &was))
	testenv.Must(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: n, Max: was.Max}))
	t.Cleanup(func() { testenv.Must(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &was)) })
}

func TestPortsShareTheDescriptorLimitAndTheFullestEvicts(t *testing.T) {
	limitDescriptors(t, 256)
	const capacity = 192
	process = usage{evictable: map[*Crowd]int{}} // Other tests leave their connections open.
	if got, limit := Capacity(); got != capacity || limit != 256 {
		t.Fatalf("capacity %d under a limit of %d", got, limit)
	}
	roomy := Limits{All: 1000, Strangers: 1000}
	quiet, crowded := New(roomy, zap.NewNop()), New(roomy, zap.NewNop())
	nodes, kept := enter(crowded, 20, "10.0.0.1")
	for _, g := range kept {
		g.Keep()
	}
	pool, pooled := enter(crowded, capacity-20, "10.0.0.1")
	if open(pool) != len(pool) {
		t.Fatalf("only %d of %d connections stay below the capacity", open(pool), len(pool))
	}
	tunnels, others := enter(quiet, 30, "10.0.0.2")
	for _, g := range others {
		g.AddDescriptor()
	}
	if used := open(nodes) + open(pool) + 2*open(tunnels); used > capacity || open(nodes) != 20 || open(tunnels) != 30 {
		t.Errorf("%d descriptors: %d nodes, %d pooled connections, %d tunnels", used, open(nodes), open(pool), open(tunnels))
	}
	for _, guests := range [][]*Guest{kept, pooled, others} {
		for _, g := range guests {
			g.Leave()
		}
	}
	if process.descriptors != 0 || len(process.evictable) != 0 {
		t.Errorf("%d descriptors of %d ports are still counted", process.descriptors, len(process.evictable))
	}
}
