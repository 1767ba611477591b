package frames

import (
	"net"
	"sync"
)

// tlsBaseConn is the connection beneath TLS. Its writes never wait for the peer. Data that the
// kernel does not accept at once is buffered until the finish method is called.
type tlsBaseConn struct {
	net.Conn
	now nonblockingWriter

	mu sync.Mutex // guards the fields below
	// eager enables non-blocking writes. It is false during the handshake, when writes block.
	eager bool
	rest  []byte
}

func (u *tlsBaseConn) start() {
	u.now.init(u.Conn)
	u.mu.Lock()
	defer u.mu.Unlock()
	u.eager = true
}

// Write is called by the TLS layer. Calls can be concurrent, because the reading goroutine also
// writes when it answers a TLS key update.
func (u *tlsBaseConn) Write(b []byte) (int, error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if !u.eager {
		return u.Conn.Write(b)
	}
	left := b
	if len(u.rest) == 0 {
		var err error
		if left, err = u.now.write(b); err != nil {
			return 0, err
		}
	}
	u.rest = append(u.rest, left...)
	return len(b), nil
}

func (u *tlsBaseConn) hasPending() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return len(u.rest) > 0
}

// finish writes the buffered output, including anything added meanwhile. It may block.
func (u *tlsBaseConn) finish() error {
	for {
		u.mu.Lock()
		b := u.rest
		u.mu.Unlock()
		if len(b) == 0 {
			return nil
		}
		if _, err := u.Conn.Write(b); err != nil {
			return err
		}
		u.mu.Lock()
		u.rest = append(u.rest[:0], u.rest[len(b):]...)
		u.mu.Unlock()
	}
}
