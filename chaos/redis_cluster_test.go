package chaos

import (
	"fmt"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node/cluster"
)

// A Redis Cluster client discovers all nodes from one, and fails over when a node dies. Every
// counter must keep increasing.
func TestRedisClusterClientFailsOverToAnotherNode(t *testing.T) {
	testenv.Slow(t)
	f := startProcesses(t, cluster.ProcessOptions{LeaseTTL: productionLease, Stores: 3, Allocs: 3, Redis: true})
	// By default this client reloads the cluster topology only once a minute.
	c := goredis.NewClusterClient(&goredis.ClusterOptions{Addrs: []string{f.p.Allocs[0].RedisAddr}, ClusterStateReloadInterval: time.Second})
	t.Cleanup(func() { _ = c.Close() })
	last := make([]int64, 30)
	incr := func(within time.Duration) {
		t.Helper()
		for i := range last {
			testenv.EventuallySucceeds(t, within, func() error {
				n, err := c.Incr(t.Context(), fmt.Sprintf("room:%d", i)).Result()
				if err != nil {
					return fmt.Errorf("room:%d: %w", i, err)
				}
				if n <= last[i] {
					t.Fatalf("room:%d: %d after %d", i, n, last[i])
				}
				last[i] = n
				return nil
			})
		}
	}
	incr(10 * time.Second)
	slots, err := c.ClusterSlots(t.Context()).Result() //nolint:staticcheck // what most clients still ask
	if err != nil || len(slots) != 3 {
		t.Fatalf("%v %v, want 3 nodes", slots, err)
	}
	must(t, f.p.Allocs[0].Kill())
	begin := time.Now()
	incr(30 * time.Second)
	t.Logf("all counters went on %v after a node was killed", time.Since(begin).Round(time.Millisecond))
	testenv.EventuallySucceeds(t, 10*time.Second, func() error {
		slots, err := c.ClusterSlots(t.Context()).Result() //nolint:staticcheck // as above
		if err != nil || len(slots) != 2 {
			return fmt.Errorf("%v %v: the dead node is still there", slots, err)
		}
		return nil
	})
}
