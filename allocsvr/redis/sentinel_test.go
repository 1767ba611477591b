package redis

import (
	"bufio"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// conversation returns a function that sends a command on one connection and returns the reply.
func conversation(t *testing.T, s *Server) func(command string) string {
	c := raw(t, s)
	r := bufio.NewReader(c)
	return func(command string) string { return reply(t, c, r, command) }
}

// fleet is what a node knows of its cluster. The oldest session is a3's.
type fleet struct {
	nodes atomic.Pointer[[]Node]
	down  atomic.Bool
}

var a1, a2, a3 = Node{"a1", "one:1"}, Node{"a2", "two:2"}, Node{"a3", "three:3"}

func (f *fleet) set(nodes ...Node) { f.nodes.Store(&nodes) }

func startSentinel(t *testing.T, cfg Config, node string) (*Server, *fleet) {
	f := &fleet{}
	f.set(a3, a2, a1)
	cfg.Node, cfg.Cluster = node, "prod"
	cfg.Nodes = func() []Node { return *f.nodes.Load() }
	cfg.Ready = func() error {
		if f.down.Load() {
			return errors.New("no lease")
		}
		return nil
	}
	s, _ := start(t, cfg)
	return s, f
}

// expectReply retries a closed connection, because a node that cannot serve closes them.
func expectReply(t *testing.T, s *Server, command, want string) {
	t.Helper()
	got := conversation(t, s)(command)
	for tries := 0; got == "closed" && tries < 3; tries++ {
		got = conversation(t, s)(command)
	}
	if !strings.Contains(got, want) {
		t.Errorf("%s: got %s, want %s", command, got, want)
	}
}

const askForMaster = "SENTINEL get-master-addr-by-name prod"

func TestAllSentinelsNameNodeWithOldestSession(t *testing.T) {
	for _, node := range []string{"a1", "a2", "a3"} {
		s, f := startSentinel(t, Config{}, node)
		expectReply(t, s, "SENTINEL get-master-addr-by-name anything", `["three", "3"]`)
		expectReply(t, s, "SENTINEL masters", `["name", "prod", "ip", "three", "port", "3"`)
		expectReply(t, s, "SENTINEL master x", `"flags", "master",`)
		expectReply(t, s, "SENTINEL master x", `"num-other-sentinels", "2"`)
		expectReply(t, s, "SENTINEL failover x", "ERR unknown subcommand")
		f.set(a3, a2, a1, a3) // a3 has restarted, and its old session has not expired yet
		expectReply(t, s, askForMaster, `["two", "2"]`)
		f.set(a2, a1, a3)
		expectReply(t, s, askForMaster, `["two", "2"]`)
	}
}

func TestNodeThatCannotServeNamesAnother(t *testing.T) {
	for node, want := range map[string]string{"a3": `["two", "2"]`, "a1": `["three", "3"]`} {
		s, f := startSentinel(t, Config{}, node)
		f.down.Store(true)
		expectReply(t, s, askForMaster, want)
		expectReply(t, s, "SENTINEL sentinels x", `"ip", "two", "port", "2"`)
		f.set(Node{node, "alone:1"})
		expectReply(t, s, askForMaster, "nil")
		expectReply(t, s, "SENTINEL masters", "s_down")
		f.down.Store(false)
		expectReply(t, s, askForMaster, `["alone", "1"]`)
	}
}

// The master's clients may have asked another Sentinel, so it cannot tell them from plain clients.
func TestNodeThatCannotServeKeepsClosingConnections(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	s, f := startSentinel(t, Config{}, "a3")
	testenv.Eventually(t, time.Minute, "the node has been ready at a poll", func() bool {
		s.sentinel.mu.Lock()
		defer s.sentinel.mu.Unlock()
		return s.sentinel.master.host != ""
	})
	f.down.Store(true)
	for range 2 {
		for say := conversation(t, s); say("PING") != "closed"; {
			time.Sleep(50 * time.Millisecond)
		}
	}
}

func TestChangeOfMasterIsPublishedOnceForEveryName(t *testing.T) {
	t.Parallel()
	s, f := startSentinel(t, Config{}, "a1")
	expectReply(t, s, "SENTINEL get-master-addr-by-name chat", `["three", "3"]`)
	c := raw(t, s)
	r := bufio.NewReader(c)
	reply(t, c, r, "PSUBSCRIBE [-+]*")
	resp3 := newClient(t, s, goredis.Options{Protocol: 3}).Subscribe(t.Context(), "+switch-master")
	defer resp3.Close()
	if _, err := resp3.Receive(t.Context()); err != nil {
		t.Fatal(err)
	}
	expectEvents := func(change string) {
		t.Helper()
		for _, name := range []string{"chat", "mymaster", "prod"} {
			want := fmt.Sprintf(`["pmessage", "[-+]*", "+switch-master", "%s %s"]`, name, change)
			if got, err := readReply(r); got != want {
				t.Fatalf("got %s, %v; want %s", got, err, want)
			}
		}
	}
	pollForAMinute := func() {
		for range time.Minute / sentinelPoll {
			s.master()
			s.announce()
		}
	}

	// Other nodes come and go without an event.
	for _, nodes := range [][]Node{{a3, a2, a1}, {a3, a1}, {a3, a1, a2}} {
		f.set(nodes...)
		pollForAMinute()
	}
	f.set(a1, a2)
	expectEvents("three 3 one 1")
	if m, err := resp3.ReceiveMessage(t.Context()); err != nil || m.Payload != "chat three 3 one 1" {
		t.Errorf("with RESP3: %v, %v", m, err)
	}
	f.set(a1, a2, a3)
	pollForAMinute()

	f.down.Store(true)
	expectEvents("one 1 two 2")
}

func TestChannelsOfLettuceAreAccepted(t *testing.T) {
	s, _ := start(t, Config{})
	for _, channel := range []string{"failover-end", "failover-end-for-timeout", "fix-slave-config"} {
		expectReply(t, s, "SUBSCRIBE "+channel, `["subscribe", "`+channel)
	}
}

// Netty does not close a connection when it gets only TLS's close_notify, so Lettuce and Redisson
// would go on sending commands that nobody answers.
func TestClosingTLSConnectionAlsoEndsTCPStream(t *testing.T) {
	server, trusts := testTLS()
	s, _ := start(t, Config{TLS: server, MaxWait: time.Hour})
	tcp, err := net.Dial("tcp", s.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer tcp.Close()
	_ = tcp.SetDeadline(time.Now().Add(time.Minute))
	if _, err := io.WriteString(tls.Client(tcp, trusts), "QUIT\r\n"); err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadAll(tcp); err != nil {
		t.Error(err)
	}
}

func TestRememberedMasterNamesAreBounded(t *testing.T) {
	var state sentinelState
	for i := range 3 * namesMax {
		state.remember(fmt.Sprint(i))
		state.remember("in-use")
	}
	state.remember("two words")
	state.remember(strings.Repeat("x", nameBytesMax+1))
	if len(state.names) != namesMax || state.names[namesMax-1] != "in-use" {
		t.Errorf("names: %q", state.names)
	}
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

func TestClusterStateFailsWhileTheNodeCannotServe(t *testing.T) {
	s, f := startSentinel(t, Config{}, "a1")
	expectReply(t, s, "CLUSTER INFO", "cluster_state:ok")
	f.down.Store(true)
	expectReply(t, s, "CLUSTER INFO", "cluster_state:fail")
	expectReply(t, s, "PING", "PONG")
}
