//go:build linux

package conformance

import (
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/node/cluster"
)

// slowCommit exceeds the SDKs' first wait of 0.7 s.
const slowCommit = 900 * time.Millisecond

// commitSlowly answers as a node whose commits are slow: it gives up when its timeout passes.
func commitSlowly(x *exchange) {
	limit, committed := time.Duration(x.body.TimeoutMs)*time.Millisecond, time.After(slowCommit)
	answer := x.ask()
	if limit < slowCommit {
		time.Sleep(limit)
		x.failKeys(http.StatusGatewayTimeout, "unknown_result", true)
		return
	}
	<-committed
	answer()
}

func (x *exchange) refuseExpiredID() { x.failKeys(http.StatusConflict, "request_id_expired", false) }

func testResends(t *testing.T, c *testCluster, drivers []*driver) {
	run := func(name string, test func(*proxy, session)) {
		forEach(t, name, drivers, func(t *testing.T, d *driver) { test(openThroughProxy(t, c, d)) })
	}
	run("FirstAttemptIsStillHeard", func(p *proxy, s session) { testLateFirstReply(p, s, func(x *exchange) { x.await(nil) }) })
	run("FirstAttemptOutranksAnExpiredID", func(p *proxy, s session) { testLateFirstReply(p, s, (*exchange).refuseExpiredID) })
	forEach(t, "ReturnToTheNodeThatAnswered", drivers, func(t *testing.T, d *driver) { testReturnToNode(t, c, d) })
	forEach(t, "ShortWaitAfterAFailover", drivers, func(t *testing.T, d *driver) { testWaitAfterFailover(t, c, d) })
	run("SlowCommitsOfOneKey", func(p *proxy, s session) { testSlowCommits(p, s, []string{s.key("a")}) })
	run("SlowCommitsOfManyKeys", func(p *proxy, s session) { testSlowCommits(p, s, []string{s.key("a"), s.key("b")}) })
	run("ExpiredIDs", testExpiredIDs)
	run("GeneratedIDsCountUp", testGeneratedIDs)
	run("OrderAcrossLostReplies", func(p *proxy, s session) {
		p.lose.Store(2)
		testOrderOfOneKey(s)
	})
}

// testLateFirstReply answers the first attempt only after the second has begun, and no other successfully.
func testLateFirstReply(p *proxy, s session, serveResend func(*exchange)) {
	resent := make(chan struct{})
	p.follow(func(x *exchange) {
		if x.n == 1 {
			answer := x.ask()
			if x.await(resent) {
				answer()
			}
			return
		}
		if x.n == 2 {
			time.AfterFunc(100*time.Millisecond, func() { close(resent) })
		}
		serveResend(x)
	})
	s.want("alloc", fields{"key": s.key("a")}, `{"first":"1","replayed":false}`)
}

// testReturnToNode has two addresses. The first one used answers late, and the other never does.
func testReturnToNode(t *testing.T, c *testCluster, d *driver) {
	a, _ := openThroughProxy(t, c, d)
	b, _ := openThroughProxy(t, c, d)
	var slow atomic.Pointer[proxy]
	var unanswered atomic.Int32
	resent, givenUp := make(chan struct{}), make(chan time.Duration, 1)
	for _, p := range []*proxy{a, b} {
		p.follow(func(x *exchange) {
			slow.CompareAndSwap(nil, p)
			if slow.Load() == p {
				answer := x.ask()
				if x.await(resent) {
					answer()
				}
			} else if start := time.Now(); unanswered.Add(1) == 1 {
				close(resent)
				x.await(nil)
				givenUp <- time.Since(start)
			}
		})
	}
	const wait = 3 * time.Second
	s := d.open(t, c.options().with(fields{"urls": []string{a.url, b.url}, "attempt_timeout_ms": wait.Milliseconds()}))
	for i := range 3 {
		s.want("alloc", fields{"key": s.key("a")}, first(i+1))
	}
	if held := <-givenUp; held >= wait-100*time.Millisecond || unanswered.Load() != 1 {
		t.Errorf("the silent node got %d requests, of which the first was kept for %v", unanswered.Load(), held)
	}
}

// testWaitAfterFailover checks that one node's late reply does not make the client patient with the
// next node, which may be frozen. A request for two keys shows the client's wait in its timeout_ms.
func testWaitAfterFailover(t *testing.T, c *testCluster, d *driver) {
	const waitMs, shortTimeoutMs = 3500, 2000 // 3/7 of the wait are left for the network
	a, _ := openThroughProxy(t, c, d)
	b, _ := openThroughProxy(t, c, d)
	s := d.open(t, c.options().with(fields{"urls": []string{a.url, b.url}, "attempt_timeout_ms": waitMs}))
	var requests, timeoutMs atomic.Int64
	resent := make(chan struct{})
	script := func(x *exchange) {
		switch requests.Add(1) {
		case 1: // The first node answers late, which raises the estimate.
			answer := x.ask()
			if x.await(resent) {
				answer()
			}
		case 2:
			close(resent)
			x.await(nil)
		case 3: // The client moves to the second node, which serves nothing yet.
			x.failKeys(http.StatusServiceUnavailable, "not_ready", false)
		case 4:
			x.failKeys(http.StatusBadRequest, "invalid_argument", false)
		default:
			timeoutMs.Store(int64(x.body.TimeoutMs))
			x.ask()()
		}
	}
	a.follow(script)
	b.follow(script)
	s.want("alloc", fields{"key": s.key("a")}, first(1))
	s.refused(s.call("alloc", fields{"key": s.key("a")}), "invalid_argument", "")

	twoKeys := fields{"keys": []string{s.key("b"), s.key("c")}}
	s.ok("alloc_many", twoKeys, nil)
	if got := timeoutMs.Load(); got != shortTimeoutMs {
		t.Errorf("a node that had served nothing got %d ms, want %d", got, shortTimeoutMs)
	}
	s.ok("alloc_many", twoKeys, nil)
	if got := timeoutMs.Load(); got <= shortTimeoutMs {
		t.Errorf("a node that had served a request got %d ms, want more than %d", got, shortTimeoutMs)
	}
}

func testSlowCommits(p *proxy, s session, keys []string) {
	const learning, measured = 3, 5
	requests := p.follow(commitSlowly)
	for i := range learning + measured {
		if i == learning {
			requests.Store(0)
		}
		s.ok("alloc_many", fields{"keys": keys}, nil)
	}
	if got := requests.Load(); got != measured {
		s.t.Errorf("%d calls took %d requests", measured, got)
	}
	p.script.Store(nil)
	s.want("current", fields{"key": keys[0]}, fmt.Sprintf(`"%d"`, learning+measured))
}

func testExpiredIDs(p *proxy, s session) {
	// The first attempt allocates, but its reply is lost.
	p.follow(func(x *exchange) {
		if x.n == 1 {
			x.ask()
			panic(http.ErrAbortHandler)
		}
		x.refuseExpiredID()
	})
	m := s.call("alloc", fields{"key": s.key("lost")})
	if e := m.Error; e == nil || e.Kind != "unknown_result" || !e.MayHaveAllocated {
		s.t.Errorf("a resend with an expired ID got %v", m)
	}

	// An ID that has expired before its first use is replaced, if it is the client's own.
	var expired sync.Map
	p.follow(func(x *exchange) {
		run := generatedID.ReplaceAllString(x.body.RequestIDs[0], "$1") // Another process is ahead in it.
		if x.n == 1 {
			expired.Store(run, true)
		}
		if _, found := expired.Load(run); found {
			x.refuseExpiredID()
		} else {
			x.ask()()
		}
	})
	s.want("alloc", fields{"key": s.key("unused")}, first(1))
	requests := p.follow((*exchange).refuseExpiredID)
	s.refused(s.call("alloc", fields{"key": s.key("given"), "request_id": "m"}), "request_id_expired", "")
	// This call may rightly report a possible allocation, if its deadline falls while a request is in flight.
	m = s.call("alloc", fields{"key": s.key("endless"), "timeout_ms": 1000})
	if m.Error == nil || m.Error.Kind != "unavailable" {
		s.t.Errorf("a node that refuses every ID gave %v", m)
	}
	if n := requests.Load(); n > 20 {
		s.t.Errorf("a node that refuses every ID got %d requests in a second", n)
	}

	// The refused IDs themselves have allocated nothing.
	p.follow(func(x *exchange) {
		if x.n <= 3 {
			x.refuseExpiredID()
		} else {
			x.failKeys(http.StatusBadRequest, "invalid_argument", false)
		}
	})
	s.refused(s.call("alloc", fields{"key": s.key("refused")}), "invalid_argument", "")
}

// TestResendAfterAnEviction loses a reply, and holds up the resends until the stores have evicted their ID.
func TestResendAfterAnEviction(t *testing.T) {
	// A store with this memory keeps fewer generated IDs than the flood has.
	const memory, flood, batch = "--store-memory-mb=200", 300_000, 1000
	c := startClusterIn(t, cluster.MemoryDir(t), currentBinaries(t), 1, 0, "--lease-ttl=5s", "--raft-timeout=1s", memory)
	evicted := make(chan struct{})
	var allocated, calls sync.WaitGroup
	defer calls.Wait()
	defer close(evicted)
	for _, d := range startDrivers(t) {
		p, s := openThroughProxy(t, c, d)
		allocated.Add(1)
		p.follow(func(x *exchange) {
			if x.n == 1 {
				x.ask()
				allocated.Done()
				panic(http.ErrAbortHandler)
			}
			if x.await(evicted) {
				x.ask()()
			}
		})
		calls.Go(func() {
			m := s.call("alloc", fields{"key": s.key("a"), "timeout_ms": patience.Milliseconds()})
			if e := m.Error; e == nil || e.Kind != "unknown_result" || !e.MayHaveAllocated {
				t.Errorf("%s: the resend got %v", d.name, m)
			}
			s.want("current", fields{"key": s.key("a")}, `"1"`)
		})
	}
	allocated.Wait()
	reference := c.goSDK()
	for range flood / batch {
		_, err := reference.AllocMany(t.Context(), slices.Repeat([]client.Request{{Key: client.Name(exact, "flood"), N: 1}}, batch))
		must(t, err)
	}
}

var generatedID = regexp.MustCompile(`^e55e951d-007a-9[0-9a-f]{3}-([0-7][0-9a-f]{3}-[0-9a-f]{2})[0-9a-f]{6}([0-9a-f]{4})$`)

// testGeneratedIDs takes more IDs than one run has. No node sees them.
func testGeneratedIDs(p *proxy, s session) {
	const calls, keysEach = 7, 10_000
	var mu sync.Mutex
	runs, salted := map[string]map[uint64]bool{}, map[string]bool{}
	p.follow(func(x *exchange) {
		mu.Lock()
		defer mu.Unlock()
		for _, id := range x.body.RequestIDs {
			parts := generatedID.FindStringSubmatch(id)
			if parts == nil {
				s.t.Errorf("%s is not the format of a generated ID", id)
				break
			}
			count, _ := strconv.ParseUint(parts[2], 16, 16)
			if runs[parts[1]] == nil {
				runs[parts[1]] = map[uint64]bool{}
			}
			runs[parts[1]][count] = true
			salted[strings.TrimSuffix(id, parts[2])] = true
		}
		x.failKeys(http.StatusBadRequest, "invalid_argument", false)
	})
	keys := make([]string, keysEach)
	for i := range keys {
		keys[i] = strconv.Itoa(i)
	}
	for range calls {
		s.ok("alloc_many", fields{"keys": keys}, nil)
	}
	mu.Lock()
	defer mu.Unlock()
	if len(salted) < calls {
		s.t.Errorf("%d calls drew %d salts, so copies of the process would share IDs", calls, len(salted))
	}
	distinct := 0
	for run, counts := range runs {
		distinct += len(counts)
		if !counts[0] && !counts[0xffff] {
			s.t.Errorf("the run %s neither begins with 0000 nor ends with ffff", run)
		}
	}
	if distinct != calls*keysEach || len(runs) > 3 {
		s.t.Errorf("%d allocations had %d different IDs, in %d runs", calls*keysEach, distinct, len(runs))
	}
}
