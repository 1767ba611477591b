package allocsvr

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/arena"
	"github.com/seqsvr/seqsvr/allocsvr/arena/region"
	"github.com/seqsvr/seqsvr/allocsvr/storetest"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// slowRegion calls reading before it returns any memory beyond the header.
type slowRegion struct {
	region.Region
	reading func()
}

func (r slowRegion) Words(off, n int64) []atomic.Uint64 {
	if off+n > arena.PageWords*8 {
		r.reading()
	}
	return r.Region.Words(off, n)
}

// tappedConn shows each message of a session stream to up or down, which may change it.
type tappedConn struct {
	StoreConn
	SessionStream
	up   func(*seqpb.SessionUp)
	down func(*seqpb.SessionDown)
}

func (c tappedConn) Session(ctx context.Context) (_ SessionStream, err error) {
	c.SessionStream, err = c.StoreConn.Session(ctx)
	return c, err
}

func (c tappedConn) Send(m *seqpb.SessionUp) error {
	if c.up != nil {
		c.up(m)
	}
	return c.SessionStream.Send(m)
}

func (c tappedConn) Recv() (*seqpb.SessionDown, error) {
	m, err := c.SessionStream.Recv()
	if err == nil && c.down != nil {
		c.down(m)
	}
	return m, err
}

func tapped(tap tappedConn) func(*Config) {
	return func(c *Config) {
		dial := c.Dial
		c.Dial = func(addr string) (_ StoreConn, err error) {
			conn := tap
			conn.StoreConn, err = dial(addr)
			return conn, err
		}
	}
}

func verifyingFor(d time.Duration) func(*Config) {
	var begun atomic.Bool
	return func(c *Config) {
		c.Region = slowRegion{c.Region, func() {
			if !begun.Swap(true) {
				time.Sleep(d)
			}
		}}
	}
}

func (r *rig) crashedNode(change ...func(*Config)) *node {
	n := r.boot("a", change...)
	n.wantNext(r.t, uid(1), 1)
	n.Kill()
	return n
}

func (r *rig) wantGap(n *node) {
	r.t.Helper()
	time.Sleep(3 * time.Second) // Wait for the previous session's lease to expire.
	if got := n.take(r.t, uid(1), 1); got.First != 101 || got.GapTo != 100 {
		r.t.Errorf("got %+v, want 101 after a declared gap", got)
	}
}

func TestSessionIsClaimedBeforeMoreThanTheHeaderIsRead(t *testing.T) {
	inRig(t, storetest.Config{Auto: true}, func(r *rig) {
		r.crashedNode()
		var claimed, read, early atomic.Bool
		n := r.boot("a", tapped(tappedConn{down: func(m *seqpb.SessionDown) {
			if m.ClaimAgainMs != 0 {
				claimed.Store(true)
			}
		}}), func(c *Config) {
			c.Region = slowRegion{c.Region, func() {
				read.Store(true)
				early.CompareAndSwap(false, !claimed.Load())
			}}
		})
		if !read.Load() || early.Load() {
			t.Errorf("the arena was read: %v; before the leader had accepted a claim: %v", read.Load(), early.Load())
		}
		n.wantNext(t, uid(1), 2)
	})
}

func TestStartThatOutlastsTheLeaseSkipsNothing(t *testing.T) {
	inRig(t, storetest.Config{Auto: true}, func(r *rig) {
		r.crashedNode()
		var claims atomic.Int32
		n := r.boot("a", verifyingFor(15*time.Second), tapped(tappedConn{up: func(m *seqpb.SessionUp) {
			if m.Hello.GetClaimMs() != 0 {
				claims.Add(1)
			}
		}}))
		n.wantNext(t, uid(1), 2)
		before := claims.Load()
		if time.Sleep(3 * time.Second); claims.Load() != before {
			t.Error("the claims go on while the node serves")
		}
	})
}

func TestStartThatHangsLosesTheSession(t *testing.T) {
	inRig(t, storetest.Config{Auto: true}, func(r *rig) {
		r.crashedNode()
		r.wantGap(r.boot("a", verifyingFor(allowanceMin+3*time.Second)))
	})
}

func TestAllowanceGrowsWithTheWorkBesideTheArena(t *testing.T) {
	inRig(t, storetest.Config{Auto: true}, func(r *rig) {
		resumption, err := Resume(r.crashedNode().cfg, 100*allowanceRate)
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(allowanceMin + 90*time.Second)
		r.boot("a", func(c *Config) { c.Resumption = resumption }).wantNext(t, uid(1), 2)
	})
}

// An arena of another format belongs to a process of another release.
func TestArenaOfAnUnknownFormatLeavesADeclaredGap(t *testing.T) {
	for _, format := range []uint64{arena.FormatVersion - 1, arena.FormatVersion + 1} {
		inRig(t, storetest.Config{Auto: true}, func(r *rig) {
			version := &r.crashedNode().memory.Words(0, arena.PageWords*8)[1]
			version.Store(version.Load() - arena.FormatVersion + format)
			r.wantGap(r.boot("a"))
		})
	}
}

func TestNodeFindsReplacedStoresInItsRoutes(t *testing.T) {
	dir := t.TempDir()
	inRig(t, storetest.Config{Auto: true}, func(r *rig) {
		// The fake's routes name store-1, at which the node arrives by the old address.
		var replaced atomic.Bool
		oldAddress := func(c *Config) {
			dial := c.Dial
			c.Stores, c.DataDir = []string{"old"}, dir
			c.Dial = func(addr string) (StoreConn, error) {
				if replaced.Load() == (addr == "old") {
					return nil, errors.New("no such store")
				}
				return dial(addr)
			}
		}
		n := r.boot("a", oldAddress)
		n.wantNext(t, uid(1), 1)
		replaced.Store(true)
		time.Sleep(time.Minute)
		n.Kill()

		// The start takes longer than a lease, so only its claims keep the session.
		resumption, err := Resume(n.cfg, 0)
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Second)
		r.boot("a", oldAddress, func(c *Config) { c.Resumption = resumption }).wantNext(t, uid(1), 2)
	})
}
