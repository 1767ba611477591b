package rpc

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/internal/certs"
	"github.com/seqsvr/seqsvr/internal/wire/relay"
)

// conns tracks a client's open connections in order to close them directly. Kitex can leave a
// connection open forever after a stream on it is canceled.
type conns struct {
	tls *tls.Config
	// admin is set if the connections must go to the node's admin port.
	admin bool
	relay *relay.Dialer

	mu     sync.Mutex
	open   map[*conn]struct{}
	closed bool
}

// ALPN is the TLS protocol name of HTTP/2. Some gRPC clients require it.
const ALPN = "h2"

// DialTimeout implements Kitex's dialer, using a plain Go connection.
func (s *conns) DialTimeout(_, address string, timeout time.Duration) (net.Conn, error) {
	c, err := s.relay.Dial(address, timeout)
	if err == nil {
		c, err = s.secure(c, address, timeout)
	}
	if err == nil && s.admin {
		c, err = s.toAdmin(c, address, timeout)
	}
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		_ = c.Close()
		return nil, errLinkClosed
	}
	if s.open == nil {
		s.open = make(map[*conn]struct{})
	}
	k := &conn{Conn: c, of: s, firstRead: make(chan struct{}), timeout: timeout}
	s.open[k] = struct{}{}
	return k, nil
}

func (s *conns) secure(c net.Conn, address string, timeout time.Duration) (net.Conn, error) {
	if s.tls == nil {
		return c, nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return certs.Secure(ctx, c, s.tls, address, ALPN)
}

// toAdmin returns a connection to the node's admin port. That is c itself if the node serves the
// admin API there; otherwise it closes c and dials the address that the node reports.
func (s *conns) toAdmin(c net.Conn, address string, timeout time.Duration) (net.Conn, error) {
	at, err := askAdmin(c, address, timeout)
	if err == nil && at == "" {
		return c, nil
	}
	c.Close()
	if err != nil {
		return nil, err
	}
	if c, err = s.relay.DialAdmin(address, at, timeout); err == nil {
		name := at
		if _, relayed := c.(*relay.Conn); relayed {
			name = address // Behind a load balancer any node may answer, so the certificate must match the load balancer's address.
		}
		c, err = s.secure(c, name, timeout)
	}
	if err != nil {
		return nil, fmt.Errorf("the admin port of %s is %s: %w", address, at, err)
	}
	return c, nil
}

// whereIsAdmin is the message that asks a node's client port for the address of its admin port. The
// reply is a length byte followed by HOST:PORT, or :PORT for the same host. An empty reply means
// that this port also serves the admin API, and the connection stays open.
const whereIsAdmin = "SEQADMIN"

// askAdmin requests the admin address of the node at addr. An empty result means that c is already
// connected to the admin port.
func askAdmin(c net.Conn, addr string, within time.Duration) (string, error) {
	err := c.SetDeadline(time.Now().Add(within))
	if err == nil {
		_, err = io.WriteString(c, whereIsAdmin)
	}
	answer := make([]byte, 1)
	if err == nil {
		_, err = io.ReadFull(c, answer)
	}
	if err == nil {
		answer = make([]byte, answer[0])
		_, err = io.ReadFull(c, answer)
	}
	if err != nil {
		return "", fmt.Errorf("it did not report its admin port; it is stopping, or requires TLS: %w", err)
	}
	at := string(answer)
	if host, port, err := net.SplitHostPort(at); err == nil && host == "" {
		host, _, _ = net.SplitHostPort(addr)
		at = net.JoinHostPort(host, port)
	}
	return at, c.SetDeadline(time.Time{})
}

// replyAdminAddr answers a whereIsAdmin request, and reports whether the connection continues.
func replyAdminAddr(c net.Conn, at string) bool {
	_, err := c.Write(append([]byte{byte(len(at))}, at...))
	return err == nil && at == ""
}

func (s *conns) close() {
	s.mu.Lock()
	open := s.open
	s.open, s.closed = nil, true
	s.mu.Unlock()
	for c := range open {
		_ = c.Conn.Close()
	}
}

// conn is a client connection that unregisters itself when closed. It sends no request until the
// server has responded to the HTTP/2 preface. If a stopping server closes the connection first, the
// caller therefore knows that its request was not executed.
type conn struct {
	net.Conn
	of *conns
	// begun is set once the preface is written. It needs no lock, because Kitex writes from one
	// goroutine at a time.
	begun        bool
	first        sync.Once
	firstRead    chan struct{}
	firstReadErr error
	timeout      time.Duration
}

var errNotServed = errors.New("the server did not serve the connection")

func (c *conn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.first.Do(func() {
		c.firstReadErr = err
		close(c.firstRead)
	})
	return n, err
}

func (c *conn) Write(b []byte) (int, error) {
	if !c.begun {
		c.begun = true
		return c.Conn.Write(b)
	}
	if err := c.awaitServer(); err != nil {
		return 0, err
	}
	return c.Conn.Write(b)
}

func (c *conn) awaitServer() error {
	select {
	case <-c.firstRead:
	default:
		t := time.NewTimer(c.timeout)
		defer t.Stop()
		select {
		case <-c.firstRead:
		case <-t.C:
			return fmt.Errorf("%w: no response within %v", errNotServed, c.timeout)
		}
	}
	if c.firstReadErr != nil {
		return fmt.Errorf("%w: %w", errNotServed, c.firstReadErr)
	}
	return nil
}

func (c *conn) Close() error {
	c.of.mu.Lock()
	delete(c.of.open, c)
	c.of.mu.Unlock()
	return c.Conn.Close()
}
