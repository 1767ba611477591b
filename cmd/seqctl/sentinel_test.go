package main

import (
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node"
	"github.com/seqsvr/seqsvr/node/cluster"
)

func TestSentinelsPassOverADrainedMasterAndAnUnreachablePort(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	var mu sync.Mutex
	ports := map[string]net.Listener{}
	c := cluster.StartFor(t, cluster.Options{Stores: 1, Allocs: 3, Redis: "127.0.0.1:0", Alloc: func(c *node.AllocConfig) {
		mu.Lock()
		defer mu.Unlock()
		ports[c.Node] = c.Redis
	}})
	server := c.Endpoints().RPC
	// awaitMaster returns the node that all open ports name, once it is none of the given ones.
	awaitMaster := func(not ...string) (master string) {
		t.Helper()
		testenv.Eventually(t, time.Minute, "a master other than "+strings.Join(not, " and "), func() bool {
			named := map[string]bool{}
			for _, ln := range ports {
				sentinel := goredis.NewSentinelClient(&goredis.Options{Addr: ln.Addr().String()})
				named[strings.Join(sentinel.GetMasterAddrByName(t.Context(), "mymaster").Val(), ":")] = true
				sentinel.Close()
			}
			master = ""
			for name, ln := range ports {
				if named[ln.Addr().String()] && len(named) == 1 && !strings.Contains(strings.Join(not, " "), name) {
					master = name
				}
			}
			return master != ""
		})
		return master
	}
	drained := awaitMaster()
	expectRun(t, server, "", "drain "+drained, 0)
	blocked := awaitMaster(drained)
	ports[blocked].Close()
	delete(ports, blocked)
	awaitMaster(drained, blocked)
	testenv.Eventually(t, time.Minute, "the report", func() bool {
		var out strings.Builder
		runUntil(t.Context(), []string{"--server", server, "status"}, nil, &out, &out)
		return strings.Contains(out.String(), "The Redis port of "+blocked)
	})
}
