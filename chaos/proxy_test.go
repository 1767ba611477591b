package chaos

import (
	"bytes"
	"net"
	"sync/atomic"
	"testing"

	"github.com/seqsvr/seqsvr/internal/testkit/servers"
)

// lossyProxy is a TCP proxy whose address a node advertises to clients. It can drop a reply, so
// that the node has executed the request but the client only sees the connection close.
type lossyProxy struct {
	*servers.Proxy
	// While true, the proxy closes the connection instead of delivering the next reply.
	losing atomic.Bool
	lost   atomic.Int32
}

// requestBytes is a lower bound on the size of a request for a thousand keys with request IDs.
const requestBytes = 8 << 10

// firstNumbers is a byte pattern that appears in a reply when many new keys each get the number 1.
// The proxy uses it to recognize allocation replies.
var firstNumbers = bytes.Repeat([]byte{1}, 64)

// startProxies starts one proxy for each node. The nodes are started later.
func startProxies(t *testing.T, nodes ...string) map[string]*lossyProxy {
	t.Helper()
	all := map[string]*lossyProxy{}
	for _, node := range nodes {
		all[node] = &lossyProxy{Proxy: servers.ListenProxy(t, "127.0.0.1")}
	}
	return all
}

func (w *lossyProxy) connect(to string) {
	w.Serve(func(client net.Conn) {
		var asked atomic.Int64
		count := func(request []byte) ([]byte, bool) {
			if w.losing.Load() {
				asked.Add(int64(len(request)))
			} else {
				asked.Store(0)
			}
			return request, true
		}
		w.Forward(client, to, count, func(reply []byte) ([]byte, bool) {
			if bytes.Contains(reply, firstNumbers) && asked.Load() >= requestBytes && w.losing.CompareAndSwap(true, false) {
				w.lost.Add(1)
				return nil, false
			}
			return reply, true
		})
	})
}
