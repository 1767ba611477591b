package redis

import (
	"context"
	"fmt"
	"io"
	"strings"
	"testing"

	goredis "github.com/redis/go-redis/v9"
)

func TestGoRedisClientRunsBasicCommands(t *testing.T) {
	s, _ := start(t, withDatabase1)
	ctx := context.Background()
	for _, protocol := range []int{2, 3} {
		t.Run(fmt.Sprintf("RESP%d", protocol), func(t *testing.T) {
			c := newClient(t, s, goredis.Options{Protocol: protocol})
			key := fmt.Sprint(protocol)
			if v, err := c.Get(ctx, key).Result(); err != goredis.Nil {
				t.Errorf("GET of an untouched key: %q %v", v, err)
			}
			if v, err := c.Incr(ctx, key).Result(); v != 1 || err != nil {
				t.Errorf("INCR: %d %v", v, err)
			}
			if v, err := c.IncrBy(ctx, key, 100).Result(); v != 101 || err != nil {
				t.Errorf("INCRBY: %d %v", v, err)
			}
			if v, err := c.Get(ctx, key).Result(); v != "101" || err != nil {
				t.Errorf("GET: %q %v", v, err)
			}
			if v, err := c.MGet(ctx, key, "500").Result(); err != nil || fmt.Sprint(v) != "[101 <nil>]" {
				t.Errorf("MGET: %v %v", v, err)
			}
			if v, err := c.Ping(ctx).Result(); v != "PONG" || err != nil {
				t.Errorf("PING: %q %v", v, err)
			}
			if v, err := c.Echo(ctx, "a b").Result(); v != "a b" || err != nil {
				t.Errorf("ECHO: %q %v", v, err)
			}
			if v, err := c.Info(ctx).Result(); err != nil || !strings.Contains(v, "db1:name=conv,kind=name") {
				t.Errorf("INFO: %q %v", v, err)
			}
		})
	}
}

func TestRedisSelectCommandChoosesKeySpace(t *testing.T) {
	s, _ := start(t, withDatabase1)
	ctx := context.Background()
	c := newClient(t, s, goredis.Options{DB: 1})
	if v, err := c.Incr(ctx, "si_1001_1002").Result(); v != 1 || err != nil {
		t.Errorf("%d %v", v, err)
	}
	if err := newClient(t, s, goredis.Options{DB: 2}).Incr(ctx, "1").Err(); err == nil || !strings.Contains(err.Error(), "seqctl redis map 2=SPACE") {
		t.Errorf("%v", err)
	}
}

func TestKeysOwnedElsewhereAreForwarded(t *testing.T) {
	s, _ := start(t, Config{})
	ctx := context.Background()
	c := newClient(t, s, goredis.Options{})
	if v, err := c.IncrBy(ctx, "5000", 3).Result(); v != 1_000_003 || err != nil {
		t.Errorf("%d %v", v, err)
	}
	if v, err := c.Get(ctx, "5000").Result(); v != "77" || err != nil {
		t.Errorf("%q %v", v, err)
	}
}

func TestInvalidCommandsReturnDescriptiveErrors(t *testing.T) {
	s, l := start(t, Config{})
	c := newClient(t, s, goredis.Options{})
	for _, cmd := range []struct {
		args []any
		want string
	}{
		{[]any{"MSET", "a", "1", "b"}, "ERR wrong number of arguments"},
		{[]any{"MSET", "a", "1", "b", "x"}, "ERR value is not an integer"},
		{[]any{"GETEX", "a", "EX"}, "ERR syntax error"},
		{[]any{"DECRBY", "a", ""}, "ERR DECRBY is refused"},
		{[]any{"INCRBYFLOAT", "a", "nan"}, "ERR value is not an integer"},
		{[]any{"EVAL", "return redis.call('INCRBY', KEYS[1], ARGV[1])", "1", "666", "1"}, "LOADING busy: too many  +requests"},
		{[]any{"INCRBY", "1", "-5"}, "ERR increment must not be negative"},
		{[]any{"INCRBY", "1", "x"}, "ERR value is not an integer"},
		{[]any{"INCRBY", "1", "1e3"}, "ERR value is not an integer"},
		{[]any{"INCRBY", "1", "9223372036854775807"}, "ERR increment is too large"},
		{[]any{"INCRBY", "1", "2000000"}, "count 2000000 is outside"},
		{[]any{"INCR", "666"}, "TRYAGAIN busy: too many  +requests"},
		{[]any{"INCR", "4294967295"}, "TRYAGAIN"},
		{[]any{"INCR"}, "ERR wrong number of arguments for 'incr' command"},
		{[]any{"INCR", "1", "2"}, "ERR wrong number of arguments"},
		{[]any{"a\r\n+OK", "2"}, `ERR unknown command 'a\r\n+OK'`},
		{[]any{strings.Repeat("x", 100)}, "ERR unknown command"},
		{[]any{"LPUSH", "1", "2", "3"}, "ERR unknown command 'LPUSH'"},
		{[]any{"DEL", "1"}, "ERR DEL is refused: a counter is never removed"},
		{[]any{"decr", "1"}, "ERR DECR is refused: numbers are never taken back"},
		{[]any{"FLUSHALL"}, "ERR FLUSHALL is refused: a counter is never removed"},
		{[]any{"SCAN", "0"}, "ERR SCAN is refused: keys are not listed"},
		{[]any{"EVAL", "return 1", "0"}, "ERR EVAL is refused: there are no scripts"},
		{[]any{"CONFIG", "SET", "save", "x"}, "ERR only CONFIG GET is served"},
		{[]any{"CLIENT", "TRACKING", "ON"}, "ERR numbers are not tracked"},
		{[]any{"CLIENT", "CACHING", "YES"}, "ERR unknown subcommand"},
		{[]any{"SELECT", "x"}, "ERR value is not an integer"},
		{[]any{"AUTH", "x"}, "ERR Client sent AUTH, but no password is set"},
		{[]any{"HELLO", "4"}, "NOPROTO"},
		{[]any{"CLIENT", "KILL", "x"}, "ERR unknown subcommand"},
	} {
		err := c.Do(context.Background(), cmd.args...).Err()
		if err == nil || !strings.HasPrefix(err.Error(), strings.TrimSuffix(cmd.want, "…")) && !strings.Contains(err.Error(), cmd.want) {
			t.Errorf("%q: %v, want %q", cmd.args, err, cmd.want)
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.last) != 0 {
		t.Errorf("a refused command allocated: %v", l.last)
	}
}

func TestConfiguredPasswordIsRequired(t *testing.T) {
	s, _ := start(t, Config{Password: "open sesame"})
	ctx := context.Background()
	if err := newClient(t, s, goredis.Options{}).Incr(ctx, "1").Err(); err == nil || !strings.Contains(err.Error(), "NOAUTH") {
		t.Errorf("without: %v", err)
	}
	if err := newClient(t, s, goredis.Options{Password: "guess"}).Incr(ctx, "1").Err(); err == nil || !strings.Contains(err.Error(), "WRONGPASS") {
		t.Errorf("wrong: %v", err)
	}
	for _, protocol := range []int{2, 3} {
		c := newClient(t, s, goredis.Options{Password: "open sesame", Protocol: protocol})
		if err := c.Incr(ctx, "1").Err(); err != nil {
			t.Errorf("right: %v", err)
		}
	}
}

func TestPipelinesAreAnsweredInOrder(t *testing.T) {
	s, _ := start(t, Config{})
	c := newClient(t, s, goredis.Options{})
	p := c.Pipeline()
	var cmds []*goredis.IntCmd
	for range 1000 {
		cmds = append(cmds, p.Incr(context.Background(), "9"))
	}
	if _, err := p.Exec(context.Background()); err != nil {
		t.Fatal(err)
	}
	for i, cmd := range cmds {
		if cmd.Val() != int64(i+1) {
			t.Fatalf("reply %d is %d", i, cmd.Val())
		}
	}
}

func TestMixedPipelineIsAnsweredInOrder(t *testing.T) {
	s, l := start(t, withDatabase1)
	c := raw(t, s)
	_, _ = io.WriteString(c, "INCR 1\r\nINCR 5000\r\nINCRBY 1 x\r\nINCR 1\r\nGET 1\r\nMGET 1 5000 2\r\nINCRBY 1 10\r\nINCRBY 1 -1\r\n"+
		"INCR 4294967295\r\nINCR 2\r\nFOO\r\nINCR 1 2\r\nINCR 1\r\nSELECT 1\r\nINCR 1\r\nINCR 1\r\nquit\r\n")
	got, err := io.ReadAll(c)
	if err != nil {
		t.Fatal(err)
	}
	want := []string{
		":1", ":1000001", "-ERR value is not", ":2", "$1", "2", "*3", "$1", "2", "$2", "77", "$-1", ":12", "-ERR increment must",
		"-TRYAGAIN", ":1", "-ERR unknown", "-ERR wrong number", ":13", "+OK", ":1", ":2", "+OK",
	}
	lines := strings.Split(strings.TrimSuffix(string(got), "\r\n"), "\r\n")
	if len(lines) != len(want) {
		t.Fatalf("%d lines, want %d: %q", len(lines), len(want), lines)
	}
	for i := range want {
		if !strings.HasPrefix(lines[i], want[i]) {
			t.Errorf("line %d is %q, want %q", i, lines[i], want[i])
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if fmt.Sprint(l.runs) != "[2 1 1 2 1 2]" {
		t.Errorf("allocations were made in runs of %v", l.runs)
	}
}
