//go:build linux

package conformance

import (
	"net/http"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func TestSlownessAddsNoLoad(t *testing.T) {
	needSDKs(t)
	drivers := startDriverOfEachLanguage(t)
	forEach(t, "SlowReply", drivers, testSlowReply)
	forEach(t, "SlowHandshake", drivers, testSlowHandshake)
	forEach(t, "FailoverFromAHandshake", drivers, testFailoverFromAHandshake)
	forEach(t, "NodeStaysSlow", drivers, testNodeStaysSlow)
	forEach(t, "SlowCheck", drivers, testSlowCheck)
	forEach(t, "RetriesOfTimeouts", drivers, testRetriesOfTimeouts)
	forEach(t, "UrgentRetry", drivers, testUrgentRetry)
	forEach(t, "UnsentCallsNeedNoBudget", drivers, testUnsentCallsNeedNoBudget)
	forEach(t, "RoutePolls", drivers, testRoutePolls)
	forEach(t, "SilenceOutlastsCongestion", drivers, testSilenceOutlastsCongestion)
}

// shortWait is the time after which an attempt of openImpatient is overdue.
const shortWait = time.Second

func openImpatient(t *testing.T, d *driver) stubSets {
	return openStubSets(t, d, "127.0.0.1", fields{"discovery": false, "attempt_timeout_ms": shortWait.Milliseconds()})
}

// abandonCall makes a call that ends within its attempt's first wait, and returns after that wait.
func (s stubSets) abandonCall() message {
	m := s.call("alloc", fields{"key": "1", "timeout_ms": shortWait.Milliseconds() * 3 / 4})
	time.Sleep(shortWait)
	return m
}

// wantReuse checks that a call finds the connection of an abandoned one, which the node has just answered.
func (s stubSets) wantReuse() {
	s.t.Helper()
	time.Sleep(2 * shortWait) // Nothing shows when the client has read the answer.
	before := s.seed.connections.Load()
	s.want("alloc", fields{"key": "1"}, first(1))
	if s.seed.allocOrdinal.Load() > before {
		s.t.Error("the client has connected again")
	}
}

func testSlowReply(t *testing.T, d *driver) {
	s := openImpatient(t, d)
	s.want("alloc", fields{"key": "1"}, first(1))
	resume := make(chan struct{})
	s.seed.follow(func(http.ResponseWriter, *http.Request) bool {
		<-resume
		return false
	})
	s.abandonCall()
	close(resume)
	s.wantReuse()
}

func testSlowHandshake(t *testing.T, d *driver) {
	s := openImpatient(t, d)
	s.seed.handshakes.Lock()
	m := s.abandonCall()
	s.seed.handshakes.Unlock()
	s.refused(m, "unavailable", "")
	s.wantReuse()
	if n := s.seed.allocs.Load(); n != 1 {
		t.Errorf("the node got %d allocations, want only that of the second call", n)
	}
}

// testFailoverFromAHandshake checks that an attempt which is overdue in its handshake never sends its keys.
func testFailoverFromAHandshake(t *testing.T, d *driver) {
	const wait = 3 * time.Second
	s := openStubSets(t, d, "127.0.0.1", fields{"discovery": false, "attempt_timeout_ms": wait.Milliseconds()})
	s.seed.follow(func(http.ResponseWriter, *http.Request) bool {
		time.Sleep(wait / 10) // The call outlasts both handshakes.
		return false
	})
	patient := make(chan message, 1)
	func() {
		s.seed.handshakes.Lock()
		defer s.seed.handshakes.Unlock()
		go func() { patient <- s.call("alloc", fields{"key": "1"}) }()
		testenv.Eventually(t, patience, "a second attempt", func() bool { return s.seed.connections.Load() >= 2 })
	}()
	s.check(<-patient, first(1))
	time.Sleep(wait / 10)
	if n := s.seed.allocs.Load(); n != 1 {
		t.Errorf("the node got %d allocations, want 1", n)
	}
}

// testNodeStaysSlow has each reply arrive shortly before the next request is overdue.
func testNodeStaysSlow(t *testing.T, d *driver) {
	const calls = 16
	s := openImpatient(t, d)
	s.seed.follow(func(http.ResponseWriter, *http.Request) bool {
		time.Sleep(shortWait * 7 / 4)
		return false
	})
	for range calls {
		s.call("alloc", fields{"key": "1", "timeout_ms": shortWait.Milliseconds() * 3 / 4})
	}
	if n := s.seed.connections.Load() - s.seed.heads.Load(); n > calls/2 {
		t.Errorf("%d calls took %d connections", calls, n)
	}
}

func testSlowCheck(t *testing.T, d *driver) {
	s := openStubSets(t, d, "127.0.0.1", nil)
	s.other.follow(func(_ http.ResponseWriter, r *http.Request) bool {
		if r.Method == http.MethodGet && s.other.connections.Load() == 1 {
			time.Sleep(2500 * time.Millisecond) // The first wait is 2 s.
		}
		return false
	})
	s.callUntil("a direct call", &s.other.allocs, 1)
	if n := s.other.connections.Load(); n != 2 {
		t.Errorf("the slow node got %d connections, want one for the check and one for the calls", n)
	}
}

func testRetriesOfTimeouts(t *testing.T, d *driver) {
	const timeouts, longBackoff = 4, 120 * time.Millisecond
	s := openStubSets(t, d, "127.0.0.1", fields{"discovery": false})
	s.seed.follow(func(w http.ResponseWriter, _ *http.Request) bool {
		if s.seed.requests.Load() > timeouts {
			return false
		}
		w.Header().Set("Seqsvr-Congested", "1")
		w.WriteHeader(http.StatusGatewayTimeout)
		return true
	})
	began := time.Now()
	s.want("alloc", fields{"key": "1"}, first(1))
	if took := time.Since(began); took < timeouts*longBackoff {
		t.Errorf("%d retries at a congested node took only %v", timeouts, took)
	}
}

// testUrgentRetry makes calls that are shorter than a long back-off. On a busy machine, some end without a retry.
func testUrgentRetry(t *testing.T, d *driver) {
	s := openStubSets(t, d, "127.0.0.1", fields{"discovery": false})
	s.seed.follow(func(w http.ResponseWriter, _ *http.Request) bool {
		w.Header().Set("Seqsvr-Congested", "1")
		w.WriteHeader(http.StatusGatewayTimeout)
		return true
	})
	var calls, retried int32
	testenv.Eventually(t, patience, "retries within the calls' time", func() bool {
		before := s.seed.requests.Load()
		calls++
		s.call("alloc", fields{"key": strconv.Itoa(int(calls)), "timeout_ms": 100})
		if s.seed.requests.Load() >= before+2 {
			retried++
		}
		return retried == 8
	})
	if n := s.seed.requests.Load(); n > 2*calls {
		t.Errorf("%d calls took %d requests", calls, n)
	}
}

// testUnsentCallsNeedNoBudget has a call meet a hung handshake, and end, within one report of congestion.
func testUnsentCallsNeedNoBudget(t *testing.T, d *driver) {
	testenv.Eventually(t, patience, "a second attempt", func() bool {
		s := openStubSets(t, d, "127.0.0.1", fields{"discovery": false, "attempt_timeout_ms": 400})
		s.seed.follow(func(w http.ResponseWriter, _ *http.Request) bool {
			w.Header().Set("Seqsvr-Congested", "1")
			w.Header().Set("Connection", "close")
			return false
		})
		s.ok("alloc", fields{"key": "1"}, nil)
		s.seed.handshakes.Lock()
		defer s.seed.handshakes.Unlock()
		before := s.seed.connections.Load()
		s.call("alloc", fields{"key": "1", "timeout_ms": 750})
		return s.seed.connections.Load() >= before+2
	})
}

// testRoutePolls has a node whose replies take turns to report congestion and to give cause for a poll.
func testRoutePolls(t *testing.T, d *driver) {
	s := openStubSets(t, d, "127.0.0.1", nil)
	s.callUntil("a direct call", &s.other.allocs, 1)
	var polls atomic.Int32
	var congested atomic.Bool
	s.other.follow(func(w http.ResponseWriter, r *http.Request) bool {
		switch {
		case r.URL.Path == "/v1/routes":
			polls.Add(1)
		case congested.Load():
			w.Header().Set("Seqsvr-Congested", "1")
		default:
			w.Header().Set("Seqsvr-Routes", "1 s2 0")
		}
		return false
	})
	var lapses int32 // A report of congestion holds for a second.
	for range 15 {
		time.Sleep(100 * time.Millisecond)
		began := time.Now()
		for _, report := range []bool{true, false} {
			congested.Store(report)
			s.want("alloc", fields{"key": "1000"}, first(1))
		}
		if time.Since(began) >= time.Second {
			lapses++
		}
	}
	if n := polls.Load(); n > lapses {
		t.Errorf("a congested Set got %d polls", n)
	}
	s.callUntil("a poll after the congestion", &polls, 1)
}

// testSilenceOutlastsCongestion loses one request, while the replies to the others keep the budget frozen.
func testSilenceOutlastsCongestion(t *testing.T, d *driver) {
	s := openImpatient(t, d)
	var seen atomic.Int32
	s.seed.follow(func(w http.ResponseWriter, r *http.Request) bool {
		w.Header().Set("Seqsvr-Congested", "1")
		if seen.Add(1) == 1 {
			<-r.Context().Done()
		}
		return false
	})
	lost := make(chan message, 1)
	go func() { // It ends before the eighth wait would close its connection.
		lost <- s.call("alloc", fields{"key": "1", "timeout_ms": 7 * shortWait.Milliseconds()})
	}()
	testenv.Eventually(t, patience, "the first request", func() bool { return seen.Load() > 0 })
	testenv.Eventually(t, patience, "the end of its call", func() bool {
		s.ok("alloc", fields{"key": "2"}, nil)
		return len(lost) > 0
	})
	s.check(<-lost, first(1))
}
