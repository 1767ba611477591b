package issue_test

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/seqsvr/seqsvr/allocsvr"
	"github.com/seqsvr/seqsvr/allocsvr/arena/region"
	"github.com/seqsvr/seqsvr/allocsvr/issue"
	"github.com/seqsvr/seqsvr/allocsvr/sections"
	"github.com/seqsvr/seqsvr/allocsvr/storetest"
	"github.com/seqsvr/seqsvr/internal/clock"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

const traces = "testdata/traces"

// Each script in testdata/traces runs real AllocSvrs and the stores' state machine in virtual time. A
// command's output lists the states that the items of each call have entered since the command before,
// and the result of each call that has returned. An item that times out or is cancelled shows only in
// that result. Run with -rewrite to record the output.
//
//	start node=N [arena-kb=K]       starts an AllocSvr; the first one owns all sections
//	alloc call=C node=N uids=(U,…)  starts a call for one number per uid; also id=TEXT and timeout=D
//	cancel call=C                   ends the call's context
//	sleep for=D                     lets time pass; a message to or from the stores takes 10 ms
//	fill node=N                     takes up all of a node's arena
//	switch to=exact|ordinary        switches the space at the stores
//	cut, heal, lose-reply node=N    breaks or repairs a node's link, or loses the reply to its next batch
//	lose node=N                     kills a node and ends its lease
//	assign node=N                   gives a node the sections that have no owner
//	move uid=U node=N               begins to hand over a uid's section
//	freeze, thaw                    begins or aborts a migration of all uids
//	stored uid=U                    prints the last number that the stores know
func TestTraces(t *testing.T) {
	datadriven.Walk(t, traces, func(t *testing.T, path string) {
		synctest.Test(t, func(t *testing.T) {
			s := newScript(t)
			defer s.close()
			datadriven.RunTest(t, path, s.run)
		})
	})
}

func TestEveryStateHasATrace(t *testing.T) {
	paths, _ := filepath.Glob(filepath.Join(traces, "*"))
	var entered []string
	for _, path := range paths {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(string(text)) {
			if !strings.HasPrefix(line, "#") {
				entered = append(entered, strings.Fields(line)...)
			}
		}
	}
	for number, name := range issue.StateNames {
		if !slices.Contains(entered, name) {
			t.Errorf("no trace enters state %d (%s)", number, name)
		}
	}
}

const oneWay = 10 * time.Millisecond

type script struct {
	store *storetest.Store
	peers storetest.Peers
	nodes map[string]*node
	part  storetest.Part

	// mu guards the fields below and the calls, which the nodes' goroutines report to.
	mu    sync.Mutex
	calls []*call
	// callOf maps a request to its call. A request is first polled while its alloc command runs, so an
	// unknown one belongs to starting. That is nil for the requests of fill.
	callOf   map[*issue.Cold]*call
	starting *call
}

type node struct {
	*allocsvr.Server
	net storetest.Net
}

type call struct {
	name   string
	cancel context.CancelFunc
	// last holds each item's state, and entered the states that have not been printed yet.
	last    map[int]string
	entered map[int][]string
	// result is set when the call returns, and cleared when it is printed.
	result string
}

func newScript(t *testing.T) *script {
	s := &script{
		store: storetest.New(storetest.Config{TTL: time.Minute}),
		nodes: map[string]*node{}, callOf: map[*issue.Cold]*call{},
	}
	s.store.Apply(state.SetVersion{Version: state.MaxVersion})
	issue.Trace(t, s.polled)
	return s
}

func (s *script) close() {
	for _, c := range s.calls {
		c.cancel()
	}
	for _, n := range s.nodes {
		n.Kill()
	}
	s.store.Close()
	synctest.Wait()
}

func (s *script) polled(request *issue.Cold, states map[int]string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c, known := s.callOf[request]
	if !known {
		c, s.callOf[request] = s.starting, s.starting
	}
	if c == nil {
		return
	}
	for at, now := range states {
		if c.last[at] != now {
			c.last[at], c.entered[at] = now, append(c.entered[at], now)
		}
	}
}

func arg[T any](t *testing.T, d *datadriven.TestData, name string) (value T) {
	d.ScanArgs(t, name, &value)
	return value
}

func uid(u uint64) terms.Key { return terms.Key{Space: 1, Hi: u} }

func (s *script) run(t *testing.T, d *datadriven.TestData) string {
	var name string
	d.MaybeScanArgs(t, "node", &name)
	n := s.nodes[name]
	switch d.Cmd {
	case "start":
		s.start(t, d, name)
	case "alloc":
		s.alloc(t, d, n)
	case "cancel":
		s.calls[slices.IndexFunc(s.calls, func(c *call) bool { return c.name == arg[string](t, d, "call") })].cancel()
	case "sleep":
		time.Sleep(arg[time.Duration](t, d, "for"))
	case "fill":
		fill(t, n)
	case "switch":
		s.store.Apply(state.SetExact{Space: "uid", Exact: arg[string](t, d, "to") == "exact", NowMS: time.Now().UnixMilli()})
	case "cut", "heal":
		n.net.Cut(d.Cmd == "cut")
		n.net.Break()
	case "lose-reply":
		n.net.Fates(storetest.LoseReply)
	case "lose":
		n.Kill()
		s.store.Expire(name)
	case "assign":
		s.store.Assign(name)
	case "move":
		s.store.Move(name, uid(arg[uint64](t, d, "uid")).Section(8))
	case "freeze":
		s.part = s.store.Freeze(sets.Range{Space: 1, Last: 1<<32 - 1})
	case "thaw":
		s.part.Thaw()
	case "stored":
		return fmt.Sprintln(s.store.Record(uid(arg[uint64](t, d, "uid"))).Floor)
	default:
		d.Fatalf(t, "unknown command %q", d.Cmd)
	}
	synctest.Wait()
	return s.news()
}

func (s *script) start(t *testing.T, d *datadriven.TestData, name string) {
	var arenaKB int64
	d.MaybeScanArgs(t, "arena-kb", &arenaKB)
	n := &node{}
	n.net.SetDelay(oneWay)
	var err error
	n.Server, err = allocsvr.Start(allocsvr.Config{
		Node: name, Cluster: "test", Addr: name + ":1", Stores: []string{"store"}, Dial: s.store.Dial(&n.net),
		DialPeer: s.peers.Dial, Region: region.NewHeap(name, 0), ArenaMaxBytes: arenaKB << 10, BootID: "boot",
		Steps: sections.Fixed(100), Clock: clock.Go(), Jitter: func(d time.Duration) time.Duration { return d },
	})
	if err != nil {
		t.Fatal(err)
	}
	s.nodes[name] = n
	s.peers.Listen(name+":1", n.Server)
	time.Sleep(20 * oneWay)
	if len(s.nodes) == 1 {
		s.store.Assign(name)
	}
	// The odd millisecond keeps the script's steps apart from the nodes' own timers.
	time.Sleep(20*oneWay + time.Millisecond)
}

func (s *script) alloc(t *testing.T, d *datadriven.TestData, n *node) {
	timeout := time.Second
	d.MaybeScanArgs(t, "timeout", &timeout)
	var id *[issue.IDBytes]byte
	if d.HasArg("id") {
		id = new([issue.IDBytes]byte)
		copy(id[:], arg[string](t, d, "id"))
	}
	var asks []issue.Ask
	for _, u := range arg[[]uint64](t, d, "uids") {
		asks = append(asks, issue.Ask{Key: uid(u), N: 1, ID: id})
	}
	ctx, cancel := context.WithCancel(t.Context())
	c := &call{name: arg[string](t, d, "call"), cancel: cancel, last: map[int]string{}, entered: map[int][]string{}}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.calls, s.starting = append(s.calls, c), c
	go func() {
		n.Local().AllocEach(ctx, asks, timeout)
		s.mu.Lock()
		defer s.mu.Unlock()
		c.result = describe(asks)
	}()
}

// fill asks for more keys than the arena holds, none of them in the first section.
func fill(t *testing.T, n *node) {
	asks := make([]issue.Ask, 5000)
	for part := range uint64(7) {
		for i := range asks {
			asks[i] = issue.Ask{Key: uid((8*uint64(i) + part + 1) << terms.BlockShift), N: 1}
		}
		n.Local().AllocEach(t.Context(), asks, 0)
	}
}

func describe(asks []issue.Ask) string {
	var results []string
	for _, a := range asks {
		result := fmt.Sprint(a.First)
		if a.Err != nil {
			result = status.CodeText(status.CodeOf(a.Err))
		}
		if a.GapTo != 0 {
			result += fmt.Sprintf(" after the gap %d-%d", a.GapFrom, a.GapTo)
		}
		if a.Replayed {
			result += " (replayed)"
		}
		results = append(results, result)
	}
	return strings.Join(results, ", ")
}

// news returns what has happened to the calls since it last ran.
func (s *script) news() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.starting = nil
	var out strings.Builder
	for _, c := range s.calls {
		for _, at := range slices.Sorted(maps.Keys(c.entered)) {
			fmt.Fprintf(&out, "%s[%d] → %s\n", c.name, at, strings.Join(c.entered[at], " → "))
		}
		if c.result != "" {
			fmt.Fprintf(&out, "%s returns %s\n", c.name, c.result)
		}
		clear(c.entered)
		c.result = ""
	}
	return out.String()
}
