package chaos

import (
	"bytes"
	"net"
	"sync"
	"sync/atomic"
	"testing"
)

// lossyProxy is a TCP proxy whose address a node advertises to clients. It can drop a reply, so
// that the node has executed the request but the client only sees the connection close.
type lossyProxy struct {
	ln net.Listener
	// ready is closed once the destination address has been set.
	ready chan struct{}
	to    string
	// While true, the proxy closes the connection instead of delivering the next reply.
	losing atomic.Bool
	lost   atomic.Int32

	mu    sync.Mutex
	conns map[net.Conn]struct{}
	over  bool
	wg    sync.WaitGroup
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
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		must(t, err)
		w := &lossyProxy{ln: ln, ready: make(chan struct{}), conns: map[net.Conn]struct{}{}}
		w.wg.Go(w.accept)
		t.Cleanup(w.end)
		all[node] = w
	}
	return all
}

func (w *lossyProxy) addr() string { return w.ln.Addr().String() }

func (w *lossyProxy) connect(to string) {
	w.to = to
	close(w.ready)
}

func (w *lossyProxy) accept() {
	for {
		conn, err := w.ln.Accept()
		if err != nil {
			return
		}
		w.wg.Go(func() { w.carry(conn) })
	}
}

// keep registers a connection to be closed when the proxy stops.
func (w *lossyProxy) keep(conn net.Conn) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.over {
		_ = conn.Close()
		return
	}
	w.conns[conn] = struct{}{}
}

func (w *lossyProxy) drop(conn net.Conn) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.conns, conn)
	_ = conn.Close()
}

func (w *lossyProxy) carry(client net.Conn) {
	w.keep(client)
	defer w.drop(client)
	<-w.ready
	node, err := net.Dial("tcp", w.to)
	if err != nil {
		return
	}
	w.keep(node)
	defer w.drop(node)
	var asked atomic.Int64
	w.wg.Go(func() {
		defer w.drop(node)
		for buf := make([]byte, 64<<10); ; {
			n, err := client.Read(buf)
			if w.losing.Load() {
				asked.Add(int64(n))
			} else {
				asked.Store(0)
			}
			if _, werr := node.Write(buf[:n]); err != nil || werr != nil {
				return
			}
		}
	})
	for buf := make([]byte, 64<<10); ; {
		n, err := node.Read(buf)
		if err != nil {
			return
		}
		numbers := bytes.Contains(buf[:n], firstNumbers)
		if numbers && asked.Load() >= requestBytes && w.losing.CompareAndSwap(true, false) {
			w.lost.Add(1)
			return
		}
		if _, err := client.Write(buf[:n]); err != nil {
			return
		}
	}
}

func (w *lossyProxy) end() {
	_ = w.ln.Close()
	select {
	case <-w.ready:
	default:
		close(w.ready)
	}
	w.mu.Lock()
	w.over = true
	for conn := range w.conns {
		_ = conn.Close()
	}
	w.mu.Unlock()
	w.wg.Wait()
}
