package cluster

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/internal/wire/frames"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/node"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func uidOwnedBy(t *testing.T, cl *client.Client, owner string) (uid uint64) {
	t.Helper()
	testenv.Eventually(t, waitTimeout, owner+" has a section", func() bool {
		for i := range uint64(64) {
			uid = i * terms.BlockSize
			if r, err := cl.Route(t.Context(), client.UID(uid)); err == nil && r.Owner == owner {
				return true
			}
		}
		return false
	})
	return uid
}

// A node dies. Before its lease expires, a node with the same name but from another cluster starts
// on its address.
func TestNodeOfAnotherClusterAtReusedAddressServesNoRequests(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	o := Options{Stores: 1, Allocs: 2, Sections: 16, LeaseTTL: time.Minute, Redis: "127.0.0.1:0", HTTP: "127.0.0.1:0"}
	o.Alloc = func(cfg *node.AllocConfig) { cfg.Neighbours, cfg.MaxWait = nil, 500*time.Millisecond }
	c := start(t, o)
	living, lost := c.Endpoints(), c.allocs[1]
	clients := map[string]*client.Client{}
	for name, mode := range map[string]client.RelayMode{"direct": client.RelayNever, "relayed": client.RelayAlways} {
		cl, err := client.Dial(within(t, waitTimeout), []string{living.RPC}, client.WithRelay(mode))
		must(t, err)
		defer cl.Close()
		clients[name] = cl
	}
	testenv.Eventually(t, waitTimeout, "the sections are spread", func() bool {
		owned := map[terms.SessionID]int{}
		for _, s := range clients["direct"].Routes().Sets[0].Sections {
			owned[s.Owner]++
		}
		return len(owned) == 2 && owned[1] == owned[2]
	})
	uid := uidOwnedBy(t, clients["direct"], lost.id)
	alloc(t, clients["direct"], uid)
	alloc(t, clients["relayed"], uid)
	routes := clients["direct"].Routes()

	lost.kill()
	foreign := start(t, Options{Stores: 1, Allocs: 1, Listen: lost.rpcAddr})

	for name, cl := range clients {
		if r, err := cl.Alloc(within(t, time.Second), client.UID(uid)); err == nil {
			t.Errorf("the %s SDK got %d", name, r.First)
		}
		if id := cl.Routes().ClusterID; id != routes.ClusterID {
			t.Errorf("the %s SDK moved to cluster %s", name, id)
		}
	}
	if reply := redisReply(within(t, waitTimeout), living.Redis, fmt.Sprintf("INCR %d\r\n", uid)); !strings.HasPrefix(reply, "-") {
		t.Errorf("a forwarded INCR got %q", reply)
	}

	t.Run("an SDK that names no cluster", func(t *testing.T) {
		old, err := frames.Dial(lost.rpcAddr, nil)
		must(t, err)
		defer old.Close()
		q := &seqpb.AllocRequest{Uids: []uint64{uid}, MapVersion: routes.Map.Version, SetVersion: routes.Sets[0].Version}
		if _, err := allocOverFrames(within(t, waitTimeout), old, q); status.CodeOf(err) != seqpb.Code_CODE_INVALID_ARGUMENT {
			t.Errorf("allocation: %v", err)
		}
	})
	t.Run("administration", func(t *testing.T) {
		d := rpc.Dialer{Cluster: new(rpc.FirstCluster)}
		rebalance := func(addr string) error {
			conn, err := d.Admin(addr)
			must(t, err)
			defer conn.Close()
			_, err = conn.Rebalance(within(t, waitTimeout), &seqpb.RebalanceRequest{})
			return err
		}
		must(t, rebalance(living.RPC))
		for _, addr := range []string{lost.rpcAddr, foreign.StoreAddrs()[0]} {
			if err := rebalance(addr); status.CodeOf(err) != seqpb.Code_CODE_UNAVAILABLE || !strings.Contains(err.Error(), routes.ClusterID) {
				t.Errorf("%s: %v", addr, err)
			}
		}
	})
	t.Run("a pinned client", func(t *testing.T) {
		if _, err := client.Dial(within(t, 300*time.Millisecond), foreign.Addrs(), client.WithClusterID(routes.ClusterID)); !errors.Is(err, client.ErrUnavailable) {
			t.Errorf("Dial: %v", err)
		}
	})
	if n, err := dial(t, foreign).Current(within(t, waitTimeout), client.UID(uid)); n != 0 || err != nil {
		t.Errorf("the other cluster has counted to %d: %v", n, err)
	}

	foreign.Kill()
	must(t, c.RestartAlloc(1))
	// The request ID lets the SDK retry if it has not yet noticed that its connection is dead.
	if r, err := clients["direct"].Alloc(within(t, waitTimeout), client.UID(uid), client.WithRequestID([16]byte{1})); err != nil || r.First != 3 {
		t.Errorf("the key continues at %d, want 3: %v", r.First, err)
	}
}
