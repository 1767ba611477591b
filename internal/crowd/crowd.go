// Package crowd bounds the open connections of a port.
//
// Guarantees:
//   - There are never more than the limits say, and a new connection always gets in: where
//     there is no room, others are closed. Whoever holds connections open and says nothing
//     keeps nobody out.
//   - First those go that never did anything, and of those the ones from the address that has
//     most of them; then those that were silent for longest, from the address that has most.
//   - Those of nodes and administrators stay.
//
// It does not know what a connection is for: its owner says when it did something.
package crowd

import (
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
)

// Limits of a Crowd; both must be above 0.
type Limits struct {
	// All bounds the open connections, Strangers those that have done nothing yet.
	All, Strangers int
}

// Crowd is the open connections of one port.
type Crowd struct {
	limits Limits
	log    *zap.Logger
	closed Tally
	cutOff Tally

	mu     sync.Mutex
	guests map[*Guest]struct{}
	// offenders are addresses with the time at which a connection from there was cut off last.
	offenders map[string]time.Time
	// strangers is how many of them have done nothing yet, kept how many stay.
	strangers, kept int
}

// Conn is what has to be known of a connection.
type Conn interface {
	RemoteAddr() net.Addr
	// Close is called when it has to make room; it must not wait for Leave.
	Close() error
}

// Guest is one open connection.
type Guest struct {
	crowd *Crowd
	conn  Conn
	host  string
	// active is when it last did something, or came, in Unix nanoseconds.
	active atomic.Int64
	known  atomic.Bool // it has done something
	kept   bool        // crowd.mu guards it
}

// New makes an empty one.
func New(l Limits, log *zap.Logger) *Crowd {
	return &Crowd{limits: l, log: log, guests: map[*Guest]struct{}{}, offenders: map[string]time.Time{}}
}

// Enter counts a connection in, and closes others if there is no room. Leave must follow.
func (c *Crowd) Enter(conn Conn) *Guest {
	g := &Guest{crowd: c, conn: conn, host: hostOf(conn)}
	g.active.Store(time.Now().UnixNano())
	c.mu.Lock()
	c.guests[g] = struct{}{}
	c.strangers++
	var out []*Guest
	switch {
	case c.strangers > c.limits.Strangers:
		out = c.choose(func(o *Guest) bool { return o != g && !o.known.Load() }, c.limits.Strangers)
	case len(c.guests)-c.kept > c.limits.All:
		out = c.choose(func(o *Guest) bool { return o != g && !o.kept }, c.limits.All)
	}
	for _, o := range out {
		c.forget(o)
	}
	c.mu.Unlock()
	for _, o := range out {
		o.conn.Close()
	}
	if len(out) > 0 {
		if n, say := c.closed.Count(len(out)); say {
			c.log.Warn("connections evicted to admit new ones", zap.Int("closed", n), zap.String("most were from", out[0].host))
		}
	}
	return g
}

// choose picks those that are to go, some at a time, as it has to look at all of them.
func (c *Crowd) choose(among func(*Guest) bool, limit int) []*Guest {
	byHost := map[string][]*Guest{}
	var most []*Guest
	for g := range c.guests {
		if among(g) {
			byHost[g.host] = append(byHost[g.host], g)
		}
	}
	for _, gs := range byHost {
		if len(gs) > len(most) {
			most = gs
		}
	}
	slices.SortFunc(most, func(a, b *Guest) int { return int(a.active.Load() - b.active.Load()) })
	return most[:min(len(most), limit/16+1)]
}

// Heard says that something came, which tells nothing of a connection that has done nothing yet.
func (g *Guest) Heard() {
	if g.known.Load() {
		g.Active()
	}
}

// Active says that the connection did something. It is cheap.
func (g *Guest) Active() { g.ActiveAt(time.Now()) }

// ActiveAt is Active for a caller who knows the time.
func (g *Guest) ActiveAt(now time.Time) {
	g.active.Store(now.UnixNano())
	if !g.known.Load() {
		g.crowd.mu.Lock()
		defer g.crowd.mu.Unlock()
		if _, in := g.crowd.guests[g]; in && !g.known.Swap(true) {
			g.crowd.strangers--
		}
	}
}

// Keep has the connection stay, as one of a node or an administrator.
func (g *Guest) Keep() {
	g.Active()
	g.crowd.mu.Lock()
	defer g.crowd.mu.Unlock()
	if _, in := g.crowd.guests[g]; in && !g.kept {
		g.kept = true
		g.crowd.kept++
	}
}

// Leave counts the connection out.
func (g *Guest) Leave() {
	g.crowd.mu.Lock()
	defer g.crowd.mu.Unlock()
	g.crowd.forget(g)
}

func (c *Crowd) forget(g *Guest) {
	if _, in := c.guests[g]; !in {
		return
	}
	delete(c.guests, g)
	if !g.known.Load() {
		c.strangers--
	}
	if g.kept {
		c.kept--
	}
}

// Len is how many there are.
func (c *Crowd) Len() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.guests)
}

// hostOf is the address without the port.
func hostOf(c Conn) string {
	a := c.RemoteAddr()
	if a == nil {
		return ""
	}
	if host, _, err := net.SplitHostPort(a.String()); err == nil {
		return host
	}
	return a.String()
}
