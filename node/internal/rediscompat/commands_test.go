// Package rediscompat compares the Redis port of a real cluster with redis-server.
package rediscompat

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/testkit/servers"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/node"
	"github.com/seqsvr/seqsvr/node/cluster"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// start runs two AllocSvrs, so that some keys are forwarded.
func start(t *testing.T) *cluster.Cluster {
	return startWith(t, func(c *node.AllocConfig) {
		c.RedisDatabases, c.RedisIgnoreLifetimes = map[int][]string{1: {"conv"}, 3: {"uid", "conv"}, 4: {"uid"}}, true
	})
}

func startWith(t *testing.T, settings func(*node.AllocConfig)) *cluster.Cluster {
	return cluster.StartFor(t, cluster.Options{
		Stores: 1, Sections: 8, Redis: "127.0.0.1:0", LeaseTTL: time.Minute,
		Alloc: settings,
	})
}

func connect(t *testing.T, o redis.Options) *redis.Client {
	o.ReadTimeout = time.Minute
	c := redis.NewClient(&o)
	t.Cleanup(func() { c.Close() })
	return c
}

func do(t *testing.T, c *redis.Client, args ...any) string {
	reply, err := c.Do(t.Context(), args...).Result()
	if err != nil {
		return err.Error()
	}
	return fmt.Sprintf("%#v", reply)
}

// The test replaces each single letter in these commands: K, L and H with keys, F and G with hash
// fields, N with an increment, V with a value above all counters, and S with any value.
var templates = []string{
	"INCR K", "INCRBY K N", "INCRBY K 0", "DECRBY K -2", "INCRBYFLOAT K N", "GET K", "GETEX K PERSIST", "MGET K L", "EXISTS K L", "STRLEN K", "TYPE K",
	"SET K V", "SET K S NX", "SET K V XX", "SET K V GET", "SET K S NX GET", "SET K V XX GET", "SETNX K S", "SETNX K 0", "SETEX K 1000 V",
	"PSETEX K 1000000 V", "GETSET K V", "MSET K V L V", "MSETNX K S L S", "MSET K S K V", "MSETNX K V K S",
	"HINCRBY H F N", "HINCRBYFLOAT H F N", "HGET H F", "HMGET H F G", "HEXISTS H F", "HSTRLEN H F", "HSET H F V G V", "HSET H F S F V", "HMSET H F V", "HSETNX H F S",
}

func TestRandomCommandsMatchRedis(t *testing.T) {
	testenv.Slow(t)
	theirs := connect(t, redis.Options{Addr: servers.StartRedis(t).Addr, DB: 3})
	ours := connect(t, redis.Options{Addr: start(t).Endpoints().Redis, DB: 3})
	rnd := testenv.Rand(1, 2)
	shapes := []string{"%d000", "1380000%04d", "im:seq:%d", "\xac\xed\x00\x05%d", strings.Repeat("x", 1000) + "%d"}
	for step := range 2000 {
		round := 1 + step/20 // switch to new keys often, so that many commands hit a missing key
		order := rnd.Perm(len(shapes))
		first, second := fmt.Sprintf(shapes[order[0]], round), fmt.Sprintf(shapes[order[1]], round)
		values := map[string]any{
			"K": first, "L": second, "H": "h" + shapes[round%len(shapes)], "F": first, "G": second,
			"N": rnd.IntN(3), "S": rnd.IntN(3), "V": 10 * (step + 1),
		}
		var args []any
		for word := range strings.FieldsSeq(templates[rnd.IntN(len(templates))]) {
			if v, ok := values[word]; ok {
				args = append(args, v)
			} else {
				args = append(args, word)
			}
		}
		if got, want := do(t, ours, args...), do(t, theirs, args...); got != want {
			t.Fatalf("step %d, %.30q: %s, Redis replies %s", step, fmt.Sprint(args), got, want)
		}
	}
}

func expect(t *testing.T, c *redis.Client, steps ...string) {
	t.Helper()
	for _, step := range steps {
		command, want, _ := strings.Cut(step, " -> ")
		var args []any
		for word := range strings.FieldsSeq(command) {
			args = append(args, word)
		}
		if got := do(t, c, args...); got != want && !strings.HasPrefix(got, want+" ") {
			t.Errorf("%s: %s, want %s", command, got, want)
		}
	}
}

func TestRejectedRedisCommandsChangeNothing(t *testing.T) {
	addr := start(t).Endpoints().Redis
	expect(t, connect(t, redis.Options{Addr: addr}), "INCRBY b 9 -> 9", "MSET a 5 b 5 -> ERR", "EXISTS a -> 0", "GETSET b 0 -> ERR", "INCR b -> 10")
	expect(t, connect(t, redis.Options{Addr: addr, DB: 4}), "INCR a -> ERR invalid key:", "HINCRBY 1 2 3 -> ERR invalid key:", "MSET 1 5 a 5 -> ERR", "INCR 1 -> 1")
}

func TestUserWithAllocateRoleCanInitializeButNotOverwriteCounters(t *testing.T) {
	testenv.Slow(t)
	c := start(t)
	sdk, err := client.Dial(t.Context(), c.Addrs())
	if err != nil {
		t.Fatal(err)
	}
	defer sdk.Close()
	admin, err := rpc.Dialer{}.Admin(c.Addrs()[0])
	if err != nil {
		t.Fatal(err)
	}
	defer admin.Close()
	token := access.HashToken("secret")
	for _, u := range []*seqpb.User{{Name: access.Anonymous, Role: "admin"}, {Name: "app", Role: "allocate", Space: "conv", Prefix: "im:", TokenHash: token[:]}} {
		if rep, err := admin.UserAdd(t.Context(), &seqpb.UserAddRequest{User: u}); err != nil || rep.Refusal != nil {
			t.Fatal(rep, err)
		}
	}
	app := connect(t, redis.Options{Addr: c.Endpoints().Redis, Username: "app", Password: "secret", ConnMaxLifetime: time.Nanosecond})
	testenv.Eventually(t, time.Minute, "the node knows the user", func() bool { return strings.HasPrefix(do(t, app, "GET", "other"), "NOPERM") })
	expect(t, app,
		"SETNX im:a 57 -> 1", "SETNX im:a 99 -> 0", "SET im:a 99 -> NOPERM", "INCR im:a -> 58",
		`SETEX im:b 60 157 -> "OK"`, "GETSET im:b 200 -> NOPERM", "INCR im:b -> 158",
		"HSET im:h f 5 -> 1", "HSET im:h g 1 f 9 -> NOPERM", "HEXISTS im:h g -> 0",
		"SETNX other 1 -> NOPERM", "HSETNX other im: 1 -> NOPERM")
	diffs, err := sdk.Diff(t.Context(), []client.Mark{{Key: client.Name("conv", "im:a"), Last: 50}})
	if err != nil || diffs[0].Missing != 8 || diffs[0].InHoles != 0 {
		t.Errorf("seeded numbers must count as unread: %+v, %v", diffs, err)
	}
}
