package redis

import (
	"fmt"
	"strings"
	"testing"

	goredis "github.com/redis/go-redis/v9"

	"github.com/seqsvr/seqsvr/internal/rediskey"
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

func TestDatabase1NeedsAMapping(t *testing.T) {
	expectReplies(t, Config{}, `SELECT 1 -> ERR database 1 has no space, because conv belongs to database 0: if it has counted there before, `+
		`add it to the setting on every node, as in redis_databases: ["1=conv"]`)
	expectReplies(t, withDatabase1, "INCR k -> 1", "SELECT 1 -> OK", "INCR k -> 2")
}
