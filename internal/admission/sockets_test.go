package admission

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/internal/access"
)

// laggingNode returns a Node with a fixed scheduling delay, at which one connection reads at a time.
func laggingNode(lag time.Duration) *Node {
	n := NewNode(func() {})
	n.sockets.limit.Store(1)
	n.lag.armed.Store(true)
	n.lag.mean.Store(int64(lag))
	return n
}

// readAll returns how long it takes until that many connections have had a turn.
func readAll(n *Node, connections int) time.Duration {
	began := time.Now()
	var readers sync.WaitGroup
	for range connections {
		readers.Go((&socket{node: n}).Wait)
	}
	readers.Wait()
	return time.Since(began)
}

func TestConnectionsTakeTurnsOnlyWhileTheCPUIsShort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := laggingNode(2 * lagMax)
		s := &socket{node: n}
		expect := func(when string, lag time.Duration, want bool) {
			t.Helper()
			n.lag.mean.Store(int64(lag))
			if s.MustWait() != want {
				t.Errorf("%s, with a delay of %v: MustWait is not %v", when, lag, want)
			}
		}
		for range freeReads {
			expect("in a handshake", 2*lagMax, false)
		}
		expect("before any queue", lagMax, false)
		expect("before any queue", 2*lagMax, true)
		readAll(n, 20)
		if !n.Congested(Allocation) {
			t.Error("the SDKs do not learn of the queue")
		}
		expect("during another's turn", 0, true)
		time.Sleep(2 * socketRest)
		expect("just after a queue", lagMax, true)
		expect("just after a queue", lagTolerated, false)
		time.Sleep(congestedFor)
		expect("later", lagMax, false)
	})
}

func TestRestsBetweenReadsAreBoundedAndRefuseNothing(t *testing.T) {
	for _, c := range []struct {
		lag         time.Duration
		connections int
		want        time.Duration
	}{
		{lagTolerated, 100, 0},
		{lagMax, 100, 99 * socketRest},
		{lagMax, 2000, socketWaitMax / 2},
	} {
		synctest.Test(t, func(t *testing.T) {
			if took := readAll(laggingNode(c.lag), c.connections); took != c.want {
				t.Errorf("%d connections with a delay of %v took %v, want %v", c.connections, c.lag, took, c.want)
			}
		})
	}
}

func TestConnectionThatGetsNoTurnReadsAnyway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := laggingNode(lagMax)
		n.sockets.Take(1)
		if took := readAll(n, 1); took != socketWaitMax {
			t.Errorf("it waited for %v", took)
		}
	})
}

func TestBusyConnectionsOfOneUserAreReportedAndLetOthersPass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := laggingNode(lagMax)
		readAs := func(user string) time.Duration {
			s, began := &socket{node: n}, time.Now()
			s.SetUser(user)
			s.Wait()
			return time.Since(began)
		}
		for range overloadedSeconds {
			for range 200 {
				go readAs("app")
			}
			time.Sleep(100 * socketRest)
			if took := readAs("other"); took > 3*socketRest {
				t.Errorf("another user waited for %v", took)
			}
			held := n.sockets.Take(1) // The remaining connections get no turn.
			time.Sleep(2*time.Second - socketWaitMax)
			held.Leave()
		}
		if by := n.OverloadedBy(); by != "incoming requests of user app" || n.Delay() == 0 {
			t.Errorf("overloaded by %q, with a delay of %v", by, n.Delay())
		}
		for source, count := range n.Refusals() {
			if count > 0 || source.Class == unread {
				t.Errorf("%d refusals of %v", count, source)
			}
		}
	})
}

func TestConnectionWithoutALoginWaitsAsTheAnonymousUser(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := laggingNode(lagMax)
		n.sockets.Take(1)
		go (&socket{node: n}).Wait()
		time.Sleep(socketWaitMax / 2)
		n.sockets.mu.Lock()
		user := n.sockets.queue.next().User
		n.sockets.mu.Unlock()
		if user != access.Anonymous {
			t.Errorf("it waits as %q", user)
		}
		time.Sleep(socketWaitMax)
	})
}
