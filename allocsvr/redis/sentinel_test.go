package redis

import (
	"bufio"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// conversation returns a function that sends a command on one connection and returns the reply.
func conversation(t *testing.T, s *Server) func(command string) string {
	c := raw(t, s)
	r := bufio.NewReader(c)
	return func(command string) string { return reply(t, c, r, command) }
}

func TestSentinelReportsNodeAsMasterOnlyWhileReady(t *testing.T) {
	inBothServingModes(t, func(t *testing.T, cfg Config) {
		t.Parallel()
		var down atomic.Bool
		cfg.Node, cfg.Cluster = "a2", "prod"
		cfg.Nodes = func() []Node { return []Node{{"a1", "one:1"}, {"a2", "two:2"}} }
		cfg.Ready = func() error {
			if down.Load() {
				return errors.New("no lease")
			}
			return nil
		}
		s, _ := start(t, cfg)
		expect := func(command, want string) {
			t.Helper()
			if got := conversation(t, s)(command); !strings.Contains(got, want) {
				t.Errorf("%s: got %s, want %s", command, got, want)
			}
		}
		expect("SENTINEL get-master-addr-by-name anything", `["two", "2"]`)
		expect("SENTINEL masters", `["name", "prod", "ip", "two", "port", "2"`)
		expect("SENTINEL master x", `"flags", "master",`)
		expect("SENTINEL sentinels x", `"ip", "one", "port", "1"`)
		expect("SENTINEL failover x", "ERR unknown subcommand")

		old := conversation(t, s)
		old("PING")
		down.Store(true)
		expect("SENTINEL get-master-addr-by-name anything", "nil")
		expect("SENTINEL masters", "s_down")
		for old("PING") != "closed" {
			time.Sleep(50 * time.Millisecond)
		}
		down.Store(false)
		expect("SENTINEL get-master-addr-by-name anything", `["two", "2"]`)
	})
}

func TestRedisWaitCommandReportsNumberOfDurableReplicas(t *testing.T) {
	s, _ := start(t, Config{Replicas: func() int { return 1 }})
	say := conversation(t, s)
	for command, want := range map[string]string{
		"WAIT 1 0": "1", "WAIT 2 100": "1", "WAITAOF 1 1 0": "[1, 1]",
		"WAIT 2 0": "ERR a reservation is confirmed on 1 replica, never on 2", "WAITAOF 0 2 0": "ERR a reservation", "WAIT 1 -1": "ERR value is not",
	} {
		if got := say(command); !strings.HasPrefix(got, want) {
			t.Errorf("%s: got %s, want %s", command, got, want)
		}
	}
}
