package connlimit

import (
	"net"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
)

type fakeConn struct {
	net.Conn
	from   string
	closed bool
}

func (c *fakeConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.ParseIP(c.from), Port: 1} }
func (c *fakeConn) Close() error         { c.closed = true; return nil }

func enter(c *Crowd, n int, from string) (conns []*fakeConn, guests []*Guest) {
	for range n {
		conn := &fakeConn{from: from}
		conns, guests = append(conns, conn), append(guests, c.Enter(conn))
		time.Sleep(time.Millisecond)
	}
	return conns, guests
}

func open(conns []*fakeConn) (n int) {
	for _, c := range conns {
		if !c.closed {
			n++
		}
	}
	return n
}

func TestNeverActiveConnectionsAreEvictedFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := New(Limits{All: 100, Strangers: 40}, zap.NewNop())
		clients, guests := enter(c, 30, "10.0.0.1")
		for _, g := range guests {
			g.Active()
		}
		attack, _ := enter(c, 10_000, "10.0.0.9")
		late, _ := enter(c, 3, "10.0.0.2")
		if n := open(clients); n != 30 {
			t.Errorf("%d of 30 connections that worked are left", n)
		}
		if n := open(attack); n > 40 {
			t.Errorf("%d silent connections are open, at most 40 are to be", n)
		}
		if n := open(late); n != 3 {
			t.Errorf("%d of 3 new connections from elsewhere are open", n)
		}
	})
}

func TestLongestIdleConnectionsAreEvictedAtLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := New(Limits{All: 64, Strangers: 64}, zap.NewNop())
		idle, g1 := enter(c, 32, "10.0.0.1")
		busy, g2 := enter(c, 31, "10.0.0.1")
		node, g3 := enter(c, 1, "10.0.0.1")
		g3[0].Keep()
		for range 20 {
			time.Sleep(time.Second)
			for _, g := range g2 {
				g.Active()
			}
		}
		for _, g := range g1 {
			g.Active()
		}
		time.Sleep(time.Second)
		for _, g := range g2 {
			g.Active()
		}
		more, g4 := enter(c, 20, "10.0.0.1")
		for _, g := range g4 {
			g.Active()
		}
		if open(busy) != 31 || open(node) != 1 || open(more) != 20 {
			t.Errorf("open: %d of 31 busy, %d of 1 kept, %d of 20 new", open(busy), open(node), open(more))
		}
		if n := open(idle); n > 13 {
			t.Errorf("%d idle connections are open", n)
		}
		for _, g := range append(append(append(g1, g2...), g3...), g4...) {
			g.Leave()
			g.Leave()
		}
		if c.Len() != 0 || c.strangers != 0 || c.kept != 0 {
			t.Errorf("when all have left there are %d, %d strangers, %d kept", c.Len(), c.strangers, c.kept)
		}
	})
}

func TestListenerTracksAcceptedAndClosedConnections(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	c := New(Limits{All: 2, Strangers: 2}, zap.NewNop())
	crowded := c.Listener(ln)
	var served []net.Conn
	for range 5 {
		out, err := net.Dial("tcp", ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer out.Close()
		in, err := crowded.Accept()
		if err != nil {
			t.Fatal(err)
		}
		served = append(served, in)
	}
	if c.Len() != 2 {
		t.Errorf("%d connections are open, 2 may be", c.Len())
	}
	if _, err := served[0].Write([]byte("x")); err == nil {
		t.Error("the oldest was not closed")
	}
	if _, err := served[4].Write([]byte("x")); err != nil {
		t.Errorf("the newest was closed: %v", err)
	}
	for _, in := range served {
		in.Close()
		in.Close()
	}
	if c.Len() != 0 {
		t.Errorf("%d are left", c.Len())
	}
}

func TestEvictionsAreLoggedOncePerMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		core, lines := observer.New(zap.InfoLevel)
		c := New(Limits{All: 10, Strangers: 10}, zap.New(core))
		for range 90 {
			enter(c, 100, "10.0.0.9")
			time.Sleep(900 * time.Millisecond)
		}
		if n := lines.Len(); n != 2 {
			t.Fatalf("%d lines in 90 seconds", n)
		}
		if n := lines.All()[1].ContextMap()["closed"].(int64); n < 5_900 {
			t.Errorf("the second line counts %d", n)
		}
	})
}
