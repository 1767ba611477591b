package allocsvr

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/storetest"
	"github.com/seqsvr/seqsvr/internal/clock"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// settableClock belongs to a machine whose wall clock has been set ahead by step. A test cannot set
// the time of day, so it lets that time pass, which the machine then takes for a step.
type settableClock struct {
	clock.Clock
	step atomic.Int64
}

func (c *settableClock) SinceBoot() time.Duration { return c.Now() - time.Duration(c.step.Load()) }

func (c *settableClock) use(cfg *Config) { cfg.Clock, cfg.Window = c, time.Minute }

func (c *settableClock) setAhead(d time.Duration) {
	for range d / time.Second {
		c.step.Add(int64(time.Second))
		time.Sleep(time.Second)
	}
}

func newSettableClock() *settableClock { return &settableClock{Clock: clock.Go()} }

func (n *node) callWithID(t *testing.T) (first uint64, since time.Time) {
	t.Helper()
	rep, err := n.Alloc(context.Background(), &seqpb.AllocRequest{Space: "uid", Uids: []uint64{1}, RequestIds: [][]byte{[]byte("0123456789abcdef")}})
	if err != nil || len(rep.Failures) > 0 {
		t.Fatalf("%+v, %v", rep, err)
	}
	return rep.First[0], time.UnixMilli(int64(rep.WindowSinceMs))
}

func TestRequestIDsOutliveAStepOfTheWallClock(t *testing.T) {
	for name, then := range map[string]func(*rig, *node, *settableClock) *node{
		"in the same process": func(_ *rig, n *node, _ *settableClock) *node { return n },
		"after a crash": func(r *rig, n *node, c *settableClock) *node {
			n.Kill()
			return r.boot("a", c.use)
		},
		"at the next owner": func(r *rig, n *node, _ *settableClock) *node {
			next := r.boot("b", newSettableClock().use)
			if err := n.Stop(context.Background()); err != nil {
				r.t.Fatal(err)
			}
			return next
		},
	} {
		inRig(t, storetest.Config{Auto: true}, func(r *rig) {
			c := newSettableClock()
			n := r.boot("a", c.use)
			n.callWithID(t)
			c.setAhead(5 * time.Minute)
			n = then(r, n, c)
			if first, since := n.callWithID(t); first != 1 || time.Since(since) < 0 || time.Since(since) > 5*time.Second {
				t.Errorf("%s: the retry gets %d, from a cache that began %v ago", name, first, time.Since(since))
			}
			time.Sleep(61 * time.Second)
			if first, _ := n.callWithID(t); first != 2 {
				t.Errorf("%s: after the window, the retry gets %d", name, first)
			}
		})
	}
}
