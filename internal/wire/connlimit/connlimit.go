// Package connlimit limits the number of open connections on a port, as protection against denial of
// service.
//
// Guarantees:
//   - The limits are never exceeded, yet a new connection is always admitted, because others are
//     evicted. Holding idle connections open therefore cannot lock other clients out.
//   - Connections that have never been active have a limit of their own. When a limit is reached,
//     the longest-idle connections of the host with the most connections are evicted.
//   - All ports together leave a reserve of the process's descriptors for its files; see Capacity.
//     Beyond that, the port with the most connections evicts.
//   - Connections of nodes and administrators are never evicted.
//
// The package knows no protocols: a connection's owner reports when it is active.
package connlimit

import (
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/clock/monotonic"
	"github.com/seqsvr/seqsvr/internal/wire/tcp"
)

// Limits holds the connection limits of one port. Both must be above 0.
type Limits struct {
	// All limits the total number of open connections. Strangers is a separate limit for
	// connections on which Guest.Active has never been called.
	All, Strangers int
}

// Crowd tracks the open connections of one port.
type Crowd struct {
	limits Limits
	log    *zap.Logger
	closed Tally
	cutOff Tally

	mu     sync.Mutex
	guests map[*Guest]struct{}
	// offenders maps a host to the last time one of its connections was closed for abuse.
	offenders map[string]time.Time
	// strangers counts the connections that were never active; kept counts those exempt from
	// eviction.
	strangers, kept int
}

// Conn is the subset of net.Conn that this package uses.
type Conn interface {
	RemoteAddr() net.Addr
	// Close is called to evict the connection. It must not wait for a call to Guest.Leave.
	Close() error
}

// Guest represents an open connection that counts toward a port's connection limit.
type Guest struct {
	crowd *Crowd
	conn  Conn
	host  string
	// pacer is nil unless the connection takes turns to read.
	pacer tcp.Pacer
	// active is the time of the last activity, or else of the accept, by monotonic.UnixNano.
	active atomic.Int64
	known  atomic.Bool // set once the connection has been active
	kept   bool        // exempt from eviction; guarded by crowd.mu
	// descriptors is how many the connection uses; guarded by crowd.mu.
	descriptors int
}

// New returns a connection tracker that enforces the given limits.
func New(l Limits, log *zap.Logger) *Crowd {
	return &Crowd{limits: l, log: log, guests: map[*Guest]struct{}{}, offenders: map[string]time.Time{}}
}

// Enter registers a connection, and evicts others if a limit is exceeded. The caller must call
// Leave when the connection ends.
func (c *Crowd) Enter(conn Conn) *Guest {
	g := &Guest{crowd: c, conn: conn, host: hostOf(conn), descriptors: 1}
	if socket, ok := conn.(net.Conn); ok {
		g.pacer = tcp.PacerOf(socket)
	}
	g.active.Store(monotonic.UnixNano(time.Now()))
	c.mu.Lock()
	c.guests[g] = struct{}{}
	c.strangers++
	process.update(c, g.descriptors)
	var out []*Guest
	switch {
	case c.strangers > c.limits.Strangers:
		out = c.choose(func(o *Guest) bool { return o != g && !o.known.Load() }, c.limits.Strangers)
	case len(c.guests)-c.kept > c.limits.All:
		out = c.choose(func(o *Guest) bool { return o != g && !o.kept }, c.limits.All)
	}
	c.evictAndUnlock(out)
	g.keepReserve()
	return g
}

// reserveEvictionLimit keeps an eviction that protects the reserve to a few dozen connections.
const reserveEvictionLimit = 512

// keepReserve evicts connections other than g if all ports together exceed the Capacity.
func (g *Guest) keepReserve() {
	capacity, limit := Capacity()
	c := process.mustShrink(capacity)
	if c == nil {
		return
	}
	c.mu.Lock()
	out := c.choose(func(o *Guest) bool { return o != g && !o.kept }, min(capacity, reserveEvictionLimit))
	c.evictAndUnlock(out, zap.Int("open files limit", limit), zap.String("remedy", "raise the limit (ulimit -n, LimitNOFILE)"))
}

// evictAndUnlock unregisters the guests, releases c.mu and then closes their connections.
func (c *Crowd) evictAndUnlock(out []*Guest, why ...zap.Field) {
	for _, o := range out {
		c.forget(o)
	}
	c.mu.Unlock()
	for _, o := range out {
		if o.pacer != nil && !o.known.Load() {
			o.pacer.Refused()
		}
		o.conn.Close()
	}
	if len(out) > 0 {
		if n, say := c.closed.Count(len(out)); say {
			c.log.Warn("connections evicted to admit new ones", append(why, zap.Int("closed", n), zap.String("most were from", out[0].host))...)
		}
	}
}

// choose selects connections to evict. It finds the host with the most eligible connections, and
// returns that host's longest-idle ones. It returns several at once, to amortize the scan of all
// connections.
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

// Heard records that bytes have arrived, which resets the connection's idle time. It does nothing
// if the connection has never been marked Active.
func (g *Guest) Heard() {
	if g.known.Load() {
		g.Active()
	}
}

// Active records that the connection did useful work. It is cheap to call.
func (g *Guest) Active() {
	g.active.Store(monotonic.UnixNano(time.Now()))
	if !g.known.Load() {
		g.crowd.mu.Lock()
		defer g.crowd.mu.Unlock()
		if _, in := g.crowd.guests[g]; in && !g.known.Swap(true) {
			g.crowd.strangers--
		}
	}
}

// ActiveFor is Active for the work of a user, whose connections share their turns to read.
func (g *Guest) ActiveFor(user string) {
	g.Active()
	if g.pacer != nil {
		g.pacer.SetUser(user)
	}
}

// Keep exempts the connection from eviction. It is used for nodes and administrators.
func (g *Guest) Keep() {
	g.Active()
	g.crowd.mu.Lock()
	defer g.crowd.mu.Unlock()
	if _, in := g.crowd.guests[g]; in && !g.kept {
		g.kept = true
		g.crowd.kept++
		process.update(g.crowd, 0)
	}
}

// AddDescriptor counts one more descriptor for the connection, such as the other end of a tunnel.
func (g *Guest) AddDescriptor() {
	g.crowd.mu.Lock()
	if _, in := g.crowd.guests[g]; in {
		g.descriptors++
		process.update(g.crowd, 1)
	}
	g.crowd.mu.Unlock()
	g.keepReserve()
}

// Leave unregisters the connection. Further calls do nothing.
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
	process.update(c, -g.descriptors)
}

// Len returns the number of open connections.
func (c *Crowd) Len() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.guests)
}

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
