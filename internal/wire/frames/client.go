package frames

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/internal/wire/relay"
	"github.com/seqsvr/seqsvr/internal/wire/tcp"
)

// connectTimeout limits the TCP connect and, separately, each step of the handshake. A client's allowance extends it.
const connectTimeout = time.Second

var errClosed = errors.New("the connection was closed by this process")

// Client calls the Seq service of one node over a single connection. The first call opens the
// connection, and later calls reopen it if it is lost.
type Client struct {
	// dial opens a connection. With TLS, it also returns the connection beneath the TLS layer.
	dial    func() (net.Conn, *tlsBaseConn, error)
	token   func() string
	cluster func() string
	// allowance is nil if the client has no relay.Dialer.
	allowance *tcp.Allowance

	mu      sync.Mutex // guards the fields below
	closed  bool
	conn    *conn
	dialing *pendingDial
	wg      sync.WaitGroup
}

// pendingDial is a dial in progress, shared by all calls that wait for it.
type pendingDial struct {
	done chan struct{}
	conn *conn
	err  error
}

// Dial returns a client for the node at addr (host:port), without connecting yet. secure, if not
// nil, performs the TLS handshake on each new connection, and closes the connection on failure.
func Dial(addr string, secure func(c net.Conn, addr string) (net.Conn, error)) (*Client, error) {
	return DialVia(nil, addr, secure)
}

// DialVia is like Dial, but can tunnel through another node if addr is unreachable.
func DialVia(d *relay.Dialer, addr string, secure func(c net.Conn, addr string) (net.Conn, error)) (*Client, error) {
	if _, _, err := net.SplitHostPort(addr); err != nil {
		return nil, err
	}
	return &Client{allowance: d.Limits(), dial: func() (net.Conn, *tlsBaseConn, error) {
		c, err := d.Dial(addr, d.Limits().Extend(connectTimeout))
		if err != nil || secure == nil {
			return c, nil, err
		}
		u := &tlsBaseConn{Conn: c}
		c, err = secure(u, addr)
		return c, u, err
	}}, nil
}

// DialBy is like Dial, but opens connections with the given function.
func DialBy(dial func() (net.Conn, error)) *Client {
	return &Client{dial: func() (net.Conn, *tlsBaseConn, error) {
		c, err := dial()
		return c, nil, err
	}}
}

// LogIn sets the function that returns the login token, or "" for none. The function is called for
// each request, and the token is sent whenever it changes. LogIn must precede the first call.
func (c *Client) LogIn(token func() string) { c.token = token }

func (c *Client) usableConn() *conn {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.conn == nil || !c.conn.usable.Load() {
		return nil
	}
	return c.conn
}

// get returns a usable connection, dialing if needed. After an error, nothing was sent.
func (c *Client) get(ctx context.Context) (*conn, error) {
	c.mu.Lock()
	if up := c.conn; up != nil && up.usable.Load() {
		c.mu.Unlock()
		return up, nil
	}
	if c.closed {
		c.mu.Unlock()
		return nil, errClosed
	}
	d := c.dialing
	if d == nil {
		d = &pendingDial{done: make(chan struct{})}
		c.dialing = d
		c.wg.Go(func() { c.connect(d) })
	}
	c.mu.Unlock()
	select {
	case <-d.done:
		return d.conn, d.err
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

func (c *Client) connect(d *pendingDial) {
	defer close(d.done)
	nc, u, err := c.dial()
	if err == nil {
		err = greet(nc, c.allowance)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.dialing = nil
	if err == nil && c.closed {
		nc.Close()
		err = errClosed
	}
	if err != nil {
		d.err = err
		return
	}
	d.conn = startConn(nc, u, c.token, c.cluster, &c.wg)
	c.conn = d.conn
	if u != nil {
		nc = u.Conn
	}
	if tunnel, ok := nc.(*relay.Conn); ok {
		tunnel.OnStopping(func() { d.conn.usable.Store(false) })
	}
}

// greet performs the protocol handshake, and closes the connection on failure.
func greet(c net.Conn, allowance *tcp.Allowance) error {
	began := time.Now()
	err := c.SetDeadline(began.Add(allowance.Extend(connectTimeout)))
	if err == nil {
		_, err = io.WriteString(c, Preface)
	}
	var hello [len(Hello)]byte
	if err == nil {
		_, err = io.ReadFull(c, hello[:])
	}
	if err == nil && string(hello[:]) != Hello {
		err = fmt.Errorf("it answers %q", hello)
	}
	if err == nil {
		err = c.SetDeadline(time.Time{})
	}
	if err != nil {
		c.Close()
		return fmt.Errorf("no handshake from the server; it is stopping, is full, requires TLS, or is not a seqsvr node: %w", err)
	}
	allowance.Observe(time.Since(began))
	return nil
}

// Close closes the connection and ends its streams. No other call may be in flight.
func (c *Client) Close() error {
	c.mu.Lock()
	c.closed = true
	if c.conn != nil {
		c.conn.close()
	}
	c.mu.Unlock()
	c.wg.Wait()
	return nil
}
