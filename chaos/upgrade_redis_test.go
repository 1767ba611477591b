package chaos

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// redisSpaces has the space in which each database of the load counts names. Database 2 would be in orders
// without its entry, and database 4 has none.
var redisSpaces = map[int]string{0: "conv", 1: "orders", 2: "invoices", 4: "tickets"}

// redisDatabases is the setting of every node.
const redisDatabases = "1=orders,2=invoices"

func (r *upgradeRig) incr(ctx context.Context, addr string, db int) (int64, error) {
	c := redis.NewClient(&redis.Options{Addr: addr, DB: db, ReadTimeout: time.Minute, MaxRetries: -1, DialerRetries: 1})
	defer c.Close()
	return c.Incr(ctx, fmt.Sprint("in-database-", db)).Result()
}

// startRedisLoad increments a key of each database on all nodes in turn, until the returned function is called.
// A node may be down or busy, but it must neither refuse a database nor go back.
func (r *upgradeRig) startRedisLoad() (stop func() (last map[int]int64)) {
	for _, space := range []string{"orders", "invoices", "tickets"} {
		r.seqctl(r.oldBin, "space", "add", space+":name", "--exact")
	}
	r.seqctl(r.oldBin, "redis", "map", "--yes", "1=orders", "2=invoices") // A setting cannot move a database from its default.
	var addrs []string
	for _, m := range r.Allocs {
		addrs = append(addrs, m.RedisAddr)
		testenv.EventuallySucceeds(r.t, time.Minute, func() error { _, err := r.incr(r.t.Context(), m.RedisAddr, 4); return err })
	}
	ctx, cancel := context.WithCancel(r.t.Context())
	last := map[int]int64{}
	var load sync.WaitGroup
	load.Go(func() {
		for round := 0; notify.Pause(ctx, 20*time.Millisecond); round++ {
			for db := range redisSpaces {
				n, err := r.incr(context.WithoutCancel(ctx), addrs[round%len(addrs)], db)
				reply, answered := errors.AsType[redis.Error](err)
				if err == nil && n <= last[db] || answered && strings.Contains(reply.Error(), "database") {
					r.t.Errorf("database %d gave %d, %v after %d", db, n, err, last[db])
					return
				}
				last[db] = max(last[db], n)
			}
		}
	})
	r.t.Cleanup(load.Wait)
	return func() map[int]int64 { cancel(); load.Wait(); return last }
}

// checkRedisDatabases runs once the cluster version is raised.
func (r *upgradeRig) checkRedisDatabases(stopLoad func() map[int]int64) {
	t := r.t
	last := stopLoad()
	for db, space := range redisSpaces {
		var n int64
		for _, m := range r.Allocs {
			var err error
			if n, err = r.incr(t.Context(), m.RedisAddr, db); err != nil || n <= last[db] {
				t.Fatalf("database %d on %s gave %d, %v after %d", db, m.ID, n, err, last[db])
			}
			last[db] = n
		}
		if out := r.seqctl(r.newBin, "--space", space, "current", fmt.Sprint("in-database-", db)); !strings.Contains(out, fmt.Sprintf(`"current":%d}`, n)) {
			t.Errorf("database %d is at %d, but space %s has %s", db, n, space, out)
		}
	}
}
