package redis

import (
	"fmt"
	"strings"
	"testing"

	goredis "github.com/redis/go-redis/v9"

	"github.com/seqsvr/seqsvr/internal/rediskey"
	"github.com/seqsvr/seqsvr/internal/terms"
)

var withDatabase1 = Config{Databases: rediskey.Databases{1: {"conv"}}}

// expectReplies sends each "COMMAND -> REPLY" on one connection. A reply need only begin with the text.
func expectReplies(t *testing.T, cfg Config, steps ...string) {
	t.Helper()
	s, _ := start(t, cfg)
	c := newClient(t, s, goredis.Options{PoolSize: 1})
	for _, step := range steps {
		command, want, _ := strings.Cut(step, " -> ")
		var args []any
		for word := range strings.FieldsSeq(command) {
			args = append(args, word)
		}
		got, err := c.Do(t.Context(), args...).Result()
		if err != nil {
			got = err
		}
		if !strings.HasPrefix(fmt.Sprint(got), want) {
			t.Errorf("%s: got %v, want %s", command, got, want)
		}
	}
}

func TestCommandsOnKeysFailAfterARefusedSelect(t *testing.T) {
	for _, refused := range []string{"SELECT 9", "SELECT 1", "SELECT x", "SELECT -1", "SELECT", "SELECT 1 2"} {
		expectReplies(t, Config{}, "INCR k -> 1", refused+" -> ERR", "INCR k -> FAILED", "HINCRBY k f 1 -> FAILED", "GET k -> FAILED",
			"SET k 9 -> FAILED", "PING -> PONG", "SELECT 0 -> OK", "INCR k -> 2")
	}
}

func TestDatabase0RefusesNamesThatCouldBeInConvOrChat(t *testing.T) {
	spaces := append(terms.DefaultSpaces(), terms.Space{ID: 3, Name: "chat", Kind: terms.KindName})
	cfg := Config{Spaces: func() []terms.Space { return spaces }}
	const refused = " -> FAILED database 0 could mean space conv or chat: " +
		"seqctl redis map 0=uid+conv continues the names that were counted without a mapping, and seqctl redis map 0=uid+chat counts in chat"
	expectReplies(t, cfg, "INCR k"+refused, "GET k"+refused, "SET k 9"+refused, "HINCRBY 42 f 1"+refused, "MGET 42 k"+refused,
		"INCR 42 -> 1", "SELECT 2 -> OK", "INCR k -> 1", "SELECT 0 -> OK", "INCR k"+refused)

	cfg.Databases = rediskey.Databases{0: {"uid", "conv"}}
	expectReplies(t, cfg, "INCR k -> 1", "SELECT 2 -> OK", "INCR k -> 1")
	cfg.Databases = rediskey.Databases{0: {"uid", "chat"}, 2: {"chat"}}
	expectReplies(t, cfg, "INCR k -> 1", "SELECT 2 -> OK", "INCR k -> 2")
}

func TestDatabase1NeedsAMapping(t *testing.T) {
	expectReplies(t, Config{}, `SELECT 1 -> ERR database 1 has no space, because conv belongs to database 0: if it has counted there before, `+
		`run seqctl redis map 1=conv`)
	expectReplies(t, withDatabase1, "INCR k -> 1", "SELECT 1 -> OK", "INCR k -> 2")
}

func TestAnAddedNodeRefusesKeysUntilTheClusterStoresAMapping(t *testing.T) {
	const why = " -> TRYAGAIN not ready: this node was added before the cluster stored its Redis databases"
	expectReplies(t, Config{ClusterOnly: true}, "INCR k"+why, "SELECT 0"+why)
}
