package admission

import (
	"cmp"
	"context"
	"net"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/wire/tcp"
)

// Reading a small request costs as much as serving it, and comes before its turn. With hundreds of busy
// connections, a heartbeat would wait behind all their readers. So connections take turns too. That refuses
// nothing: input gathers in the sockets, and is read with fewer system calls.

// Listener returns a listener whose connections take turns to read while the CPU is short.
func (n *Node) Listener(ln net.Listener) net.Listener { return listener{ln, n} }

type listener struct {
	net.Listener
	node *Node
}

func (l listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	c = tcp.WithRawIO(c)
	tcp.PaceReads(c, &socket{node: l.node})
	return c, nil
}

// socket implements tcp.Pacer for one connection.
type socket struct {
	node  *Node
	reads int
	// user holds a string, once a request has been authorized.
	user atomic.Value
}

func (s *socket) SetUser(name string) {
	if known, _ := s.user.Load().(string); known != name {
		s.user.Store(name)
	}
}

// Refused makes a storm visible whose connections evict each other before they reach any queue.
func (s *socket) Refused() { s.node.CountRefusal(Work{Class: Handshake, Keys: 1}) }

func (s *socket) MustWait() bool {
	if s.reads < freeReads {
		s.reads++
		return false
	}
	// Turns lower the delay, so they end only at a lower one than began them.
	n := s.node
	lag := n.lag.read()
	return lag > lagMax || n.sockets.full() || lag > lagTolerated && n.sockets.hasQueued()
}

func (s *socket) Wait() {
	n, began := s.node, time.Now()
	n.slowDown() // Even without a queue: MustWait has found the CPU short.
	user, _ := s.user.Load().(string)
	work := Work{Class: unread, User: cmp.Or(user, access.Anonymous), Timeout: socketWaitMax}
	// A connection that gets no turn reads anyway. Its requests must then queue where their deadlines are known.
	_ = n.sockets.pace(context.Background(), work, func() time.Duration {
		if n.lag.read() > lagTolerated && time.Since(began) < socketWaitMax/2 {
			// The process itself waits for a processor. The kernel wakes it promptly only if it sometimes
			// sleeps, and only then does Go poll the network without delay.
			return socketRest
		}
		runtime.Gosched() // Everything that is runnable now goes first.
		return 0
	})
}
