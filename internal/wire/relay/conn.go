package relay

import (
	"bufio"
	"encoding/binary"
	"net"
	"sync"
	"time"
)

// Conn is the client's end of a tunnel.
type Conn struct {
	net.Conn
	// Via is the address of the node that relays the connection.
	Via string

	in      *bufio.Reader
	left    int // unread bytes of the current chunk
	silence *time.Timer

	mu         sync.Mutex
	stopping   bool
	onStopping func()
}

func newConn(c net.Conn, via string) *Conn {
	silence := time.AfterFunc(maxSilence, func() { c.Close() })
	silence.Stop()
	return &Conn{Conn: c, Via: via, in: bufio.NewReader(c), silence: silence}
}

// OnStopping registers f to be called when the relaying node begins to stop, or calls it
// immediately if that has happened. New calls should then use a new connection.
func (c *Conn) OnStopping(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.onStopping = f; c.stopping {
		f()
	}
}

func (c *Conn) noteStopping() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stopping = true; c.onStopping != nil {
		c.onStopping()
	}
}

func (c *Conn) Read(b []byte) (int, error) {
	defer c.silence.Stop()
	for c.silence.Reset(maxSilence); c.left == 0; c.silence.Reset(maxSilence) {
		header, err := c.in.Peek(headerBytes)
		if err != nil {
			return 0, err
		}
		if n := binary.BigEndian.Uint16(header); n == signalStopping {
			c.noteStopping()
		} else {
			c.left = int(n)
		}
		_, _ = c.in.Discard(headerBytes)
	}
	n, err := c.in.Read(b[:min(len(b), c.left)])
	c.left -= n
	return n, err
}
