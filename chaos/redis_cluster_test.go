package chaos

import (
	"fmt"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/seqsvr/seqsvr/internal/testenv"
)

// A Redis Cluster client discovers all nodes from one, and fails over when a node dies. Every
// counter must keep increasing.
func TestRedisClusterClientFailsOverToAnotherNode(t *testing.T) {
	testenv.Slow(t)
	f := startFleet(t, fleetOptions{stores: 3, allocs: 3, redis: true})
	// By default this client reloads the cluster topology only once a minute.
	c := goredis.NewClusterClient(&goredis.ClusterOptions{Addrs: []string{f.p.Allocs[0].RedisAddr}, ClusterStateReloadInterval: time.Second})
	t.Cleanup(func() { _ = c.Close() })
	last := make([]int64, 30)
	incr := func(within time.Duration) {
		t.Helper()
		for i := range last {
			for deadline := time.Now().Add(within); ; pause(t, 50*time.Millisecond) {
				n, err := c.Incr(t.Context(), fmt.Sprintf("room:%d", i)).Result()
				if err == nil && n > last[i] {
					last[i] = n
					break
				}
				if err == nil || time.Now().After(deadline) {
					t.Fatalf("room:%d: %d, %v, after %d", i, n, err, last[i])
				}
			}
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
	for deadline := time.Now().Add(10 * time.Second); ; pause(t, 50*time.Millisecond) {
		if slots, err = c.ClusterSlots(t.Context()).Result(); err == nil && len(slots) == 2 { //nolint:staticcheck // as above
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("%v %v: the dead node is still there", slots, err)
		}
	}
}
