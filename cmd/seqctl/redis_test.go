package main

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node"
	"github.com/seqsvr/seqsvr/node/cluster"
)

// redisCluster has two Sets, with the AllocSvrs a1 and a2. By default, database 2 is chat, and database 3 is orders.
type redisCluster struct {
	*cluster.Cluster
	t *testing.T
	// settings has the redis_databases with which each node starts next, and ports has its Redis address.
	settings map[string]map[int][]string
	ports    map[string]string
}

func startRedisCluster(t *testing.T, setting map[int][]string) *redisCluster {
	c := &redisCluster{t: t, settings: map[string]map[int][]string{"a1": setting, "a2": setting}, ports: map[string]string{}}
	spaces, err := terms.ParseSpaces([]string{"uid:uid", "conv:name:exact", "chat:name:exact", "orders:name:exact"})
	testenv.Must(t, err)
	c.Cluster = cluster.StartFor(t, cluster.Options{Sets: 2, Stores: 1, Allocs: 1, Spaces: spaces, Redis: "127.0.0.1:0", Alloc: func(a *node.AllocConfig) {
		a.RedisDatabases, c.ports[a.Node] = c.settings[a.Node], a.Redis.Addr().String()
	}})
	testenv.Eventually(t, time.Minute, "both Sets store a mapping", func() bool {
		return c.Alloc(0).Guard().RedisDatabases() != nil && c.Alloc(1).Guard().RedisDatabases() != nil
	})
	return c
}

func (c *redisCluster) add(id string, setting map[int][]string) {
	c.t.Helper()
	c.settings[id] = setting
	_, err := c.AddAlloc(id)
	testenv.Must(c.t, err)
	testenv.Must(c.t, c.WaitReady(c.t.Context()))
}

func (c *redisCluster) run(args string, status int, phrases ...string) {
	c.t.Helper()
	expectRun(c.t, c.Endpoints().RPC, "", args, status, phrases...)
}

func (c *redisCluster) connect(id string, db int) *redis.Client {
	conn := redis.NewClient(&redis.Options{Addr: c.ports[id], DB: db, ReadTimeout: time.Minute, PoolSize: 1})
	c.t.Cleanup(func() { conn.Close() })
	return conn
}

// expect increments a key. The outcome is a number, or a part of an error.
func (c *redisCluster) expect(conn *redis.Client, want any) {
	c.t.Helper()
	n, err := conn.Incr(c.t.Context(), "order:north").Result()
	if text, refused := want.(string); refused && !strings.Contains(fmt.Sprint(err), text) || !refused && fmt.Sprint(n) != fmt.Sprint(want) {
		c.t.Errorf("got %d, %v; want %v", n, err, want)
	}
}

func TestAddedNodesFollowTheStoredRedisDatabases(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c := startRedisCluster(t, map[int][]string{0: {"uid", "conv"}})
	c.expect(c.connect("a1", 0), 1)
	c.add("plain", nil)
	c.expect(c.connect("plain", 0), 2)

	// One entry contradicts a stored one, one would move a default that other nodes serve, and one is new.
	c.add("odd", map[int][]string{0: {"uid", "chat"}, 2: {"orders"}, 7: {"conv"}})
	c.expect(c.connect("odd", 7), 3)
	c.expect(c.connect("a2", 7), 4)
	c.expect(c.connect("odd", 0), "seqctl redis map 0=uid+chat")
	c.expect(c.connect("odd", 2), "seqctl redis map 2=orders")
	c.expect(c.connect("a2", 0), 5)
	c.expect(c.connect("a2", 2), 1)
	c.run("--space chat current order:north -o json", 0, `"current":1}`)
	c.run("redis list", 0, "uid+conv", "node odd refuses database 0", "node odd refuses database 2")
	c.run("audit", 0, "0=uid+conv 7=conv")
}

func TestRedisMapChangesADatabaseOnOpenConnectionsOfAllSets(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c := startRedisCluster(t, nil)
	c.run("--space orders alloc order:north -n 500", 0)
	first, second := c.connect("a1", 2), c.connect("a2", 2)
	c.expect(first, 1)
	c.expect(second, 2)
	c.run("redis map", 2, "want a database")
	c.run("redis map 2", 2, "want NUMBER=SPACE")
	c.run("redis map 2=staging", 1, `unknown space "staging"`)
	c.run("redis map 2=chat+orders", 1, "two spaces of names")
	c.run("redis map 2=orders", 2, "--yes")
	c.expect(second, 3)
	c.run("redis map 2=orders --yes -o json", 0, `{"database":2,"spaces":"orders","mapped":true}`)
	c.expect(second, 501)
	c.expect(first, 502)

	// Database 0 refuses all names, but may have counted them before the cluster got the space chat.
	c.expect(c.connect("a2", 0), "could mean space conv or chat")
	c.run("redis map 0=uid+chat", 2, "--yes")
	c.run("redis map 0=uid+chat --yes", 0)
	c.expect(c.connect("a2", 0), 4)
}
