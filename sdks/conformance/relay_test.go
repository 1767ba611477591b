//go:build linux

package conformance

import (
	"net"
	"sync"
	"sync/atomic"
	"testing"
)

// relay passes TCP connections to a server, as a balancer does. It counts their bytes, including those of TLS.
type relay struct {
	addr                  string
	bytes, accepted, open atomic.Int64
	// The connections whose numbers are at most silenced drop all data, and stay open.
	silenced atomic.Int64
	// Data waits while hold is locked.
	hold sync.RWMutex
	// ended has the numbers of the connections that have been closed. They count from 1.
	ended sync.Map
}

func startRelay(t *testing.T, n *testNode) *relay { return startRelayTo(t, n.host, httpPort) }

func startRelayTo(t *testing.T, host, port string) *relay {
	listener, err := net.Listen("tcp", host+":0")
	must(t, err)
	t.Cleanup(func() { listener.Close() })
	r := &relay{addr: listener.Addr().String()}
	go func() {
		for {
			front, err := listener.Accept()
			if err != nil {
				return
			}
			r.open.Add(1)
			go r.serve(front, net.JoinHostPort(host, port), r.accepted.Add(1))
		}
	}()
	return r
}

func (r *relay) serve(front net.Conn, target string, number int64) {
	defer r.open.Add(-1)
	defer r.ended.Store(number, true)
	defer front.Close()
	back, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	go r.pass(back, front, number)
	r.pass(front, back, number)
}

func (r *relay) pass(to, from net.Conn, number int64) {
	defer to.Close()
	buffer := make([]byte, 32<<10)
	for {
		n, err := from.Read(buffer)
		if err != nil {
			return
		}
		r.bytes.Add(int64(n))
		r.hold.RLock()
		if number > r.silenced.Load() {
			to.Write(buffer[:n])
		}
		r.hold.RUnlock()
	}
}
