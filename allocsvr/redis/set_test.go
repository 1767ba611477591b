package redis

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	goredis "github.com/redis/go-redis/v9"
)

func TestRedisSetCommandIncreasesCounterButNeverLowersIt(t *testing.T) {
	s, _ := start(t, Config{})
	c := raw(t, s)
	r := bufio.NewReader(c)
	for _, step := range [][2]string{
		{"EXISTS room:1", ":0"},
		{"SET room:1 5000", "+OK"},
		{"SET room:1 5000", "+OK"},
		{"INCR room:1", ":5001"},
		{"SET room:1 5000", "-ERR the counter is at 5001 already: numbers are never taken back"},
		{"GET room:1", "$4 5001"},
		{"EXISTS room:1 room:1 room:2", ":2"},
		{"TYPE room:1", "+string"},
		{"TYPE room:2", "+none"},
		{"TTL room:1", ":-1"},
		{"PTTL room:2", ":-2"},
		{"EXPIRE room:1 10", "-FAILED " + noLifetimes},
		{"SETNX room:1 9000", ":0"},
		{"SETNX room:2 9000", ":1"},
		{"SETNX room:2 9000", ":0"},
		{"INCR room:2", ":9001"},
		{"SET room:2 9100 NX", "$-1"},
		{"SET room:2 9100 XX", "+OK"},
		{"SET room:3 9100 XX KEEPTTL", "$-1"},
		{"SET room:3 7 NX", "+OK"},
		{"SET room:3 8 GET", "$1 7"},
		{"SET room:4 8 GET", "$-1"},
		{"SET room:4 9 NX GET", "$1 8"},
		{"SET 42 100", "+OK"},
		{"INCR 42", ":101"},
		{"SET room:4 x", "-ERR value is not an integer or out of range"},
		{"SET room:4 1.5", "-ERR value is not an integer or out of range"},
		{"SET room:4 -1", "-ERR value is not an integer or out of range"},
		{"SET room:4 9223372036854775808", "-ERR value is not an integer or out of range"},
		{"SET room:4 9 NX XX", "-ERR syntax error"},
		{"SET room:4 9 EX", "-ERR syntax error"},
		{"SET room:4 9 EX soon", "-ERR value is not an integer or out of range"},
		{"SET room:4 9 FOO", "-ERR syntax error"},
		{"SET 4294967296 9", "+OK"},
		{"SET 4294967295 9", "-TRYAGAIN"},
		{"GET room:4", "$1 8"},
		{"SET room:4 0", "-ERR the counter is at 8 already"},
		{"SETNX room:4 0", ":0"},
		{"SETNX room:5 0", ":1"},
		{"SET room:5 0 NX", "+OK"},
		{"EXISTS room:5", ":0"},
		{"SET room:4 9223372036854775807", "+OK"},
	} {
		_, _ = io.WriteString(c, step[0]+"\r\n")
		got, _ := r.ReadString('\n')
		if strings.HasPrefix(got, "$") && !strings.HasPrefix(got, "$-1") {
			value, _ := r.ReadString('\n')
			got = strings.TrimSpace(got) + " " + value
		}
		if !strings.HasPrefix(got, step[1]) {
			t.Errorf("%s: %q, want %q", step[0], got, step[1])
		}
	}
}

func TestExactlyOneConcurrentSetNXSucceeds(t *testing.T) {
	s, _ := start(t, Config{})
	var wg sync.WaitGroup
	var mu sync.Mutex
	seeded, seen := 0, map[int64]bool{}
	for i := range 8 {
		c := newClient(t, s, goredis.Options{})
		wg.Go(func() {
			first, err := c.SetNX(context.Background(), "room", 1000*(i+1), 0).Result()
			n, ierr := c.Incr(context.Background(), "room").Result()
			mu.Lock()
			defer mu.Unlock()
			if first {
				seeded++
			}
			if err != nil || ierr != nil || seen[n] || n <= 1000 {
				t.Errorf("%v, %d %v", err, n, ierr)
			}
			seen[n] = true
		})
	}
	wg.Wait()
	if seeded != 1 {
		t.Errorf("%d seeded it", seeded)
	}
}

func TestRedisSetCommandKeepsItsOrderInPipelineAndTransaction(t *testing.T) {
	s, _ := start(t, Config{})
	c := raw(t, s)
	_, _ = io.WriteString(c, "INCR a\r\nSET a 10\r\nINCR a\r\nMULTI\r\nSET a 20\r\nINCR a\r\nSETNX a 30\r\nEXEC\r\nQUIT\r\n")
	got, err := io.ReadAll(c)
	want := ":1\r\n+OK\r\n:11\r\n+OK\r\n" + strings.Repeat("+QUEUED\r\n", 3) + "*3\r\n+OK\r\n:21\r\n:0\r\n+OK\r\n"
	if string(got) != want || err != nil {
		t.Errorf("%q %v", got, err)
	}
}

// A web page can make a browser send Redis commands inside an HTTP request.
func TestCommandsInsideHTTPRequestAreNotRun(t *testing.T) {
	for _, in := range []string{"POST / HTTP/1.1\r\nINCR 1\r\n", "GET / HTTP/1.1\r\nHost: localhost\r\n\r\nINCR 1\r\n", "post x\r\nINCR 1\r\n"} {
		s, l := start(t, Config{})
		c := raw(t, s)
		_, _ = io.WriteString(c, in)
		got, err := io.ReadAll(c)
		if strings.Contains(string(got), ":") && !strings.HasPrefix(string(got), "-ERR wrong number") || err != nil {
			t.Errorf("%q: %q %v", in, got, err)
		}
		l.mu.Lock()
		if len(l.last) != 0 {
			t.Errorf("%q allocated", in)
		}
		l.mu.Unlock()
	}
}

func TestClusterClientsSeeAllNodes(t *testing.T) {
	var now atomic.Pointer[[]Node]
	s, _ := start(t, Config{Node: "a", Nodes: func() []Node { return *now.Load() }})
	nodes := []Node{{"b", "h2:2"}, {"a", s.Addr().String()}, {"c", "[::1]:3"}}
	now.Store(&nodes)
	ctx := context.Background()
	c := newClient(t, s, goredis.Options{})
	got, err := c.ClusterSlots(ctx).Result() //nolint:staticcheck // what most clients still ask
	if err != nil || len(got) != 3 || got[0].Nodes[0].Addr != nodes[1].Addr || got[1].Nodes[0].Addr != "h2:2" || got[2].Nodes[0].Addr != "[::1]:3" {
		t.Errorf("%v %v", got, err)
	}
	next := 0
	for _, s := range got {
		if s.Start != next {
			t.Errorf("a share begins at slot %d, want %d", s.Start, next)
		}
		next = s.End + 1
	}
	if next != slots {
		t.Errorf("%d slots", next)
	}
	shards, err := c.ClusterShards(ctx).Result()
	if err != nil || len(shards) != 3 || shards[1].Nodes[0].Port != 2 || shards[1].Nodes[0].Role != "master" {
		t.Errorf("%v %v", shards, err)
	}
	if text, err := c.ClusterNodes(ctx).Result(); err != nil || strings.Count(text, "\n") != 3 || !strings.Contains(text, fmt.Sprintf(" %s@", nodes[1].Addr)) || strings.Count(text, "myself") != 1 {
		t.Errorf("%s %v", text, err)
	}

	alone := nodes[1:2]
	now.Store(&alone)
	cc := goredis.NewClusterClient(&goredis.ClusterOptions{Addrs: []string{alone[0].Addr}})
	defer cc.Close()
	if n, err := cc.Incr(ctx, "room:1").Result(); n != 1 || err != nil {
		t.Errorf("by a client for clusters: %d %v", n, err)
	}
}
