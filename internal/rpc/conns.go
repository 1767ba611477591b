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
	"github.com/seqsvr/seqsvr/internal/relay"
)

// conns are the open connections of a link. Kitex closes one that it was told to
// close only when it thinks that no stream is left on it, which for one that was
// cancelled it may never do; so the link closes them itself.
type conns struct {
	tls *tls.Config // nil: plain connections
	// admin: they are for administration, wherever the address's node has that.
	admin bool
	relay *relay.Dialer

	mu     sync.Mutex
	open   map[*conn]struct{}
	closed bool
}

// ALPN is how gRPC is named in TLS. Some clients insist on it.
const ALPN = "h2"

// DialTimeout opens a Go connection.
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
	k := &conn{Conn: c, of: s, heard: make(chan struct{}), patience: timeout}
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

// toAdmin goes on with a connection to a node, or with one to where its administration is.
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
			name = address // A load balancer may have chosen another node this time.
		}
		c, err = s.secure(c, name, timeout)
	}
	if err != nil {
		return nil, fmt.Errorf("the admin port of %s is %s: %w", address, at, err)
	}
	return c, nil
}

// An AllocSvr has its administration, and what nodes ask of it, on a port of its own.
// Whoever knows only the clients' port asks there, with these bytes, where that is. The
// answer is a length and so many bytes: HOST:PORT, or :PORT on the same host, or nothing
// where it is this port, and the connection goes on.
const whereIsAdmin = "SEQADMIN"

// askAdmin asks the node at addr. An empty answer: the connection is one to its administration.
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

// tellAdmin answers; true if the connection goes on.
func tellAdmin(c net.Conn, at string) bool {
	_, err := c.Write(append([]byte{byte(len(at))}, at...))
	return err == nil && at == ""
}

// close closes those that are open; no more can be opened.
func (s *conns) close() {
	s.mu.Lock()
	open := s.open
	s.open, s.closed = nil, true
	s.mu.Unlock()
	for c := range open {
		_ = c.Conn.Close()
	}
}

// conn is out of the books when it is closed. Of HTTP/2 it writes no more than
// the client's preface before the server has said something, as one that serves
// the connection does at once. One that is stopping does not: it closes it, or
// its kernel resets it unaccepted. Kitex would have requests on their way by then,
// of which nobody could say any more that they were not executed; this way the
// connection counts as never opened.
type conn struct {
	net.Conn
	of *conns
	// begun: the preface is written. Kitex writes from one goroutine at a time.
	begun bool
	// heard is closed after the first read; ended is its error.
	first sync.Once
	heard chan struct{}
	ended error
	// patience is how long to wait for that.
	patience time.Duration
}

var errNotServed = errors.New("the server did not serve the connection")

func (c *conn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.first.Do(func() {
		c.ended = err
		close(c.heard)
	})
	return n, err
}

func (c *conn) Write(b []byte) (int, error) {
	if !c.begun {
		c.begun = true
		return c.Conn.Write(b)
	}
	if err := c.served(); err != nil {
		return 0, err
	}
	return c.Conn.Write(b)
}

// served waits for the server's first bytes.
func (c *conn) served() error {
	select {
	case <-c.heard:
	default:
		t := time.NewTimer(c.patience)
		defer t.Stop()
		select {
		case <-c.heard:
		case <-t.C:
			return fmt.Errorf("%w: it said nothing for %v", errNotServed, c.patience)
		}
	}
	if c.ended != nil {
		return fmt.Errorf("%w: %w", errNotServed, c.ended)
	}
	return nil
}

func (c *conn) Close() error {
	c.of.mu.Lock()
	delete(c.of.open, c)
	c.of.mu.Unlock()
	return c.Conn.Close()
}
