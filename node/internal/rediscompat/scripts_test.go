package rediscompat

import (
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

const (
	laravelAdd            = "return redis.call('exists',KEYS[1])<1 and redis.call('setex',KEYS[1],ARGV[2],ARGV[1])"
	redissonCompareAndSet = "local currValue = redis.call('get', KEYS[1]); if currValue == ARGV[1] or (tonumber(ARGV[1]) == 0 and currValue == false) " +
		"then redis.call('set', KEYS[1], ARGV[2]); return 1 else return 0 end"
)

func TestSeedScriptsApplyOnceOrFailWithoutThePrefixERR(t *testing.T) {
	testenv.Slow(t)
	addr := start(t).Endpoints().Redis
	expect(t, connect(t, redis.Options{Addr: addr, DB: 4}), "SETNX a 5 -> FAILED invalid key:", "SET a 5 -> ERR invalid key:")
	c := connect(t, redis.Options{Addr: addr})
	digest := redis.NewScript(redissonCompareAndSet).Hash()
	for _, step := range []struct {
		command []any
		want    string
	}{
		{[]any{"EVAL", laravelAdd, 1, "a", 5000, 60}, `"OK"`},
		{[]any{"EVAL", laravelAdd, 1, "a", 9000, 60}, "redis: nil"},
		{[]any{"INCR", "a"}, "5001"},
		{[]any{"EVAL", laravelAdd, 1, "b", "i:5;", 60}, "FAILED value is not an integer"},
		{[]any{"EVAL", laravelAdd, 1, "b", 5}, "FAILED EVAL is refused"},
		{[]any{"EVALSHA", "unknown", 1, "b", 5}, "FAILED EVALSHA is refused"},
		{[]any{"EVALSHA", digest, 1, "b", 7, 8}, "0"},
		{[]any{"EXISTS", "b"}, "0"},
		{[]any{"EVALSHA", digest, 1, "b", 0, 5000}, "1"},
		{[]any{"EVAL", redissonCompareAndSet, 1, "b", 0, 9000}, "0"},
		{[]any{"EVALSHA", digest, 1, "b", 4999, 9000}, "0"},
		{[]any{"EVALSHA", digest, 1, "b", 5000, 9000}, "ERR "},
		{[]any{"INCR", "b"}, "5001"},
		{[]any{"SET", "zero", 0}, `"OK"`},
		{[]any{"EVALSHA", digest, 1, "zero", 0, 5000}, "ERR "},
	} {
		got := do(t, c, step.command...)
		failed := strings.HasPrefix(step.want, "ERR") || strings.HasPrefix(step.want, "FAILED")
		if got != step.want && (!failed || !strings.HasPrefix(got, step.want)) {
			t.Errorf("%.40q: %s, want %s", step.command, got, step.want)
		}
	}
}
