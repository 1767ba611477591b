package cluster

import (
	"errors"
	"log/slog"
	"net"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/testkit/servers"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// balancer passes new connections to its current target, and leaves the established ones alone.
type balancer struct {
	*servers.Proxy
	// target holds the addresses that take turns.
	target   atomic.Pointer[[]string]
	accepted atomic.Int64
}

func startBalancer(t *testing.T, to *Cluster) *balancer {
	b := &balancer{Proxy: servers.ListenProxy(t, "127.0.0.1")}
	b.pointAt(to)
	b.Serve(func(c net.Conn) {
		targets := *b.target.Load()
		b.Forward(c, targets[int(b.accepted.Add(1))%len(targets)], nil, nil)
	})
	return b
}

func (b *balancer) pointAt(clusters ...*Cluster) {
	var addrs []string
	for _, c := range clusters {
		addrs = append(addrs, c.Endpoints().RPC)
	}
	b.target.Store(&addrs)
}

func TestBusyClientFailsIfMostOfItsSeedsLeadToAnotherCluster(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	old, next := start(t, Options{Stores: 1, Allocs: 1}), start(t, Options{Name: "next", Stores: 1, Allocs: 1})
	moved, alsoMoved, stays, idleSeed := startBalancer(t, old), startBalancer(t, old), startBalancer(t, old), startBalancer(t, old)
	dial := func(seeds []string, opts ...client.Option) *client.Client {
		cl, err := client.Dial(within(t, waitTimeout), seeds, append(opts, client.WithBudget(waitTimeout))...)
		must(t, err)
		t.Cleanup(func() { _ = cl.Close() })
		alloc(t, cl, 1)
		return cl
	}
	var log testenv.LogBuffer
	mixed, cache := startBalancer(t, old), client.WithRouteCache(filepath.Join(t.TempDir(), "routes"))
	must(t, dial([]string{moved.Addr()}, cache).Close())
	failing := dial([]string{moved.Addr(), alsoMoved.Addr(), stays.Addr()}, client.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
	oldID := failing.Routes().ClusterID
	staying := map[string]*client.Client{
		"half of its seeds moved": dial([]string{moved.Addr(), stays.Addr()}),
		"its seed leads to both":  dial([]string{mixed.Addr()}),
	}
	pinned := dial([]string{moved.Addr()}, client.WithClusterID(oldID))
	dial([]string{idleSeed.Addr()})
	watchEnded := make(chan error, 1)
	go func() {
		watchEnded <- failing.WatchKeys(t.Context(), []client.Key{client.UID(2)}, func(client.KeyNews) {})
	}()

	moved.pointAt(next)
	alsoMoved.pointAt(next)
	mixed.pointAt(next, next, next, next, next, old)
	testenv.Eventually(t, waitTimeout, "a client with cached routes starts in the new cluster", func() bool {
		cached, err := client.Dial(within(t, waitTimeout), []string{moved.Addr()}, cache)
		must(t, err)
		defer cached.Close()
		return cached.Routes().ClusterID != oldID
	})
	began, idleConnections := time.Now(), idleSeed.accepted.Load()
	testenv.Eventually(t, time.Minute, "the failure, and a check of each seed", func() bool {
		for name, cl := range staying {
			if _, err := cl.Alloc(t.Context(), client.UID(1)); err != nil {
				t.Fatalf("a client failed although %s: %v", name, err)
			}
		}
		_, err := failing.Current(t.Context(), client.UID(1))
		_, pinnedErr := pinned.Current(t.Context(), client.UID(1))
		return errors.Is(err, client.ErrWrongCluster) && errors.Is(pinnedErr, client.ErrWrongCluster) && time.Since(began) > 11*time.Second
	})
	if n := idleSeed.accepted.Load() - idleConnections; n > 0 {
		t.Errorf("an idle client made %d connections", n)
	}
	if n := log.Count("lead to another cluster"); n != 1 {
		t.Errorf("%d warnings, want 1", n)
	}
	select {
	case err := <-watchEnded:
		if !errors.Is(err, client.ErrWrongCluster) {
			t.Errorf("the watch ended with %v", err)
		}
	case <-time.After(waitTimeout):
		t.Error("the watch stayed with the old cluster")
	}
}

func TestClientWhoseCallsAllFailLearnsThatItsSeedLeadsToAnotherCluster(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	old, next := start(t, Options{Stores: 1, Allocs: 1}), start(t, Options{Stores: 1, Allocs: 1})
	seed := startBalancer(t, old)
	cl, err := client.Dial(within(t, waitTimeout), []string{seed.Addr()}, client.WithRelay(client.RelayAlways))
	must(t, err)
	defer cl.Close()
	// The new cluster relays to no node of the old one.
	seed.pointAt(next)
	old.allocs[0].kill()
	// The first call may still be sent on the broken connection, so it must be one that the client repeats.
	if _, err := cl.Current(within(t, time.Minute), client.UID(1)); !errors.Is(err, client.ErrWrongCluster) {
		t.Errorf("the read got %v", err)
	}
	if _, err := cl.Alloc(within(t, time.Minute), client.UID(1)); !errors.Is(err, client.ErrWrongCluster) {
		t.Errorf("got %v", err)
	}
}
