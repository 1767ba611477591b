package frames

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/internal/relay"
)

// connectTimeout is for a server to accept a connection, and again to greet.
const connectTimeout = time.Second

// errClosed is of calls after Close.
var errClosed = errors.New("the connection was closed by this process")

// Client calls the Seq service of one node, over one connection that the first call
// opens, and that later ones open again after a loss.
type Client struct {
	// dial also answers what is under TLS; nil without.
	dial func() (net.Conn, *under, error)
	// token is shown before the calls; nil: none is.
	token func() string
	// cluster returns the expected cluster ID; nil for any.
	cluster func() string

	mu      sync.Mutex // guards what is below
	closed  bool
	conn    *conn          // nil while there is none
	dialing *dialling      // nil while none is being opened
	wg      sync.WaitGroup // the goroutines that dial and those of the connections
}

// dialling is a connection being opened, for all calls that wait for it.
type dialling struct {
	done chan struct{} // closed when the others are set
	conn *conn
	err  error
}

// Dial prepares a client of the node at addr, host:port. secure puts TLS on a new
// connection, or closes it; nil for none.
func Dial(addr string, secure func(c net.Conn, addr string) (net.Conn, error)) (*Client, error) {
	return DialVia(nil, addr, secure)
}

// DialVia is Dial with a fallback for an unreachable addr.
func DialVia(d *relay.Dialer, addr string, secure func(c net.Conn, addr string) (net.Conn, error)) (*Client, error) {
	if _, _, err := net.SplitHostPort(addr); err != nil {
		return nil, err
	}
	return &Client{dial: func() (net.Conn, *under, error) {
		c, err := d.Dial(addr, connectTimeout)
		if err != nil || secure == nil {
			return c, nil, err
		}
		u := &under{Conn: c}
		c, err = secure(u, addr)
		return c, u, err
	}}, nil
}

// DialBy is Dial for connections that dial makes.
func DialBy(dial func() (net.Conn, error)) *Client {
	return &Client{dial: func() (net.Conn, *under, error) {
		c, err := dial()
		return c, nil, err
	}}
}

// LogIn has the calls show the token that token answers; "" for none. It is asked for each
// call, and shown when it is another one. LogIn comes before the first call.
func (c *Client) LogIn(token func() string) { c.token = token }

// up is the connection if there is one that takes calls; nil otherwise.
func (c *Client) up() *conn {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.conn == nil || !c.conn.usable.Load() {
		return nil
	}
	return c.conn
}

// get is the connection, opened if there is none. After an error nothing was sent.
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
		d = &dialling{done: make(chan struct{})}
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

func (c *Client) connect(d *dialling) {
	defer close(d.done)
	nc, u, err := c.dial()
	if err == nil {
		err = greet(nc)
	}
	var expect expectation
	if err == nil {
		expect, err = c.negotiate(nc)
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
	d.conn = startConn(nc, u, c.token, expect, &c.wg)
	c.conn = d.conn
	if u != nil {
		nc = u.Conn
	}
	if tunnel, ok := nc.(*relay.Conn); ok {
		tunnel.OnStopping(func() { d.conn.usable.Store(false) })
	}
}

// greet opens lean frames on a new connection, or closes it.
func greet(c net.Conn) error {
	err := c.SetDeadline(time.Now().Add(connectTimeout))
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
	return nil
}

// Close ends the connection, and the streams on it. No other call may be under way.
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
