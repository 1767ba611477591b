package cluster

import (
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/testkit/servers"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node"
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

func TestEmptyClosedSetHasNoVoteAndCallsNoSpaceInvalid(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	own := start(t, Options{Stores: 1, Allocs: 1})
	empty, err := Start(Options{
		Dir: MemoryDir(t), Stores: 1, Allocs: 1, HTTP: "127.0.0.1:0",
		Store: func(c *node.StoreConfig) { c.MayHaveLostData = true },
	})
	must(t, err)
	t.Cleanup(empty.Kill)
	testenv.Eventually(t, waitTimeout, "the refusal of a space that the empty Set lacks", func() bool {
		reply, err := http.Get("http://" + empty.Endpoints().HTTP + "/v1/current?space=chat&key=room")
		must(t, err)
		defer reply.Body.Close()
		body, _ := io.ReadAll(reply.Body)
		if reply.StatusCode != http.StatusServiceUnavailable {
			t.Fatalf("%s: %s", reply.Status, body)
		}
		return strings.Contains(string(body), "has no space")
	})

	// A client with cached routes holds a vote in Dial.
	seed, cache := startBalancer(t, own), client.WithRouteCache(filepath.Join(t.TempDir(), "routes"))
	for want := range int64(2) {
		cl, err := client.Dial(within(t, waitTimeout), []string{seed.Addr()}, cache, client.WithBudget(waitTimeout), client.WithRelay(client.RelayNever))
		must(t, err)
		result, err := cl.Alloc(t.Context(), client.UID(1))
		must(t, errors.Join(err, cl.Close()))
		if result.Prev != want {
			t.Errorf("got number %d after %d", result.First, want)
		}
		seed.pointAt(empty)
	}
}
