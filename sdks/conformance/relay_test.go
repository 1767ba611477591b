//go:build linux

package conformance

import (
	"net"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/seqsvr/seqsvr/internal/testkit/servers"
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
	// dropped has the numbers of the silenced connections that have lost data.
	dropped sync.Map
	// clients has the open connections.
	clients sync.Map
	target  atomic.Pointer[string]
}

func startRelay(t *testing.T, n *testNode) *relay { return startRelayTo(t, n.host, httpPort) }

func startRelayTo(t *testing.T, host, port string) *relay {
	return startRelayOn(t, host, net.JoinHostPort(host, port))
}

func startRelayOn(t *testing.T, host, target string) *relay {
	p := servers.ListenProxy(t, host)
	r := &relay{addr: p.Addr()}
	r.target.Store(&target)
	p.Serve(func(client net.Conn) {
		r.open.Add(1)
		defer r.open.Add(-1)
		number := r.accepted.Add(1)
		defer r.ended.Store(number, true)
		r.clients.Store(client, true)
		defer r.clients.Delete(client)
		filter := func(data []byte) ([]byte, bool) {
			r.bytes.Add(int64(len(data)))
			r.hold.RLock()
			defer r.hold.RUnlock()
			if number <= r.silenced.Load() {
				r.dropped.Store(number, true)
				return nil, true
			}
			return data, true
		}
		p.Forward(client, *r.target.Load(), filter, filter)
	})
	return r
}

// repoint sends new connections to another server. The open ones stay with theirs unless it closes them.
func (r *relay) repoint(target string, closes bool) {
	r.target.Store(&target)
	if closes {
		for client := range r.clients.Range {
			client.(net.Conn).Close()
		}
	}
}
