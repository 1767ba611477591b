package sim

import (
	"context"
	"time"

	"github.com/seqsvr/seqsvr/chaos/history"
	"github.com/seqsvr/seqsvr/chaos/sim/network"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// exactSpace is an additional key space that stays in exact (gapless) mode for the whole run. It
// exists only if Options.ExactKeys is set.
var exactSpace = terms.Space{ID: 3, Name: "chat", Kind: terms.KindName, Exact: true}

// withExact adds a gapless (exact) space to a run. It also enables a fault that turns exact mode on
// and off in the other spaces.
func (o Options) withExact() Options {
	o.ExactKeys, o.snapshotEvery = 6, 3*time.Second
	o.Faults["switch-space"] = 20
	return o
}

func (c *Cluster) addExactSpace() {
	if c.opt.ExactKeys == 0 {
		return
	}
	c.recorder.Exact(exactSpace.Name)
	q := &seqpb.SpaceAddRequest{Space: &seqpb.Space{Name: exactSpace.Name, Kind: exactSpace.Kind.String(), Exact: true}}
	for range operatorTries {
		if c.putSpace(q) {
			return
		}
	}
	c.monitor.violation("the exact space cannot be added")
}

// putSpace creates a space, and reports whether the leader confirmed the request.
func (c *Cluster) putSpace(q *seqpb.SpaceAddRequest) (done bool) {
	return c.operateAt(c.sets[0], nil, func(ctx context.Context, leader network.Conn) bool {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		return accepted(network.Call(ctx, leader, "SpaceAdd", seqpb.SetAdmin.SpaceAdd, q))
	})
}

// switchSpace changes a space's mode, and reports whether the leader confirmed the request.
func (c *Cluster) switchSpace(name string, exact bool, stop <-chan struct{}) (done bool) {
	q := &seqpb.SpaceSetRequest{Space: &seqpb.Space{Name: name, Exact: exact}, Setting: status.SettingExact}
	return c.operateAt(c.sets[0], stop, func(ctx context.Context, leader network.Conn) bool {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		return accepted(network.Call(ctx, leader, "SpaceSet", seqpb.Control.SpaceSet, q))
	})
}

// injectSwitchSpace turns a space's exact (gapless) mode on or off. It does not wait for the change
// to complete, so other faults and the next mode change can interrupt it.
func injectSwitchSpace(x *nemesis) bool {
	i := x.r.Below(len(terms.DefaultSpaces()))
	d := x.c.directory()
	if d == nil {
		return false
	}
	space := d.Spaces()[i]
	if !x.quiet([]string{space.Name}) {
		return false
	}
	name := "make-exact"
	if space.Exact {
		name = "make-ordinary"
	}
	return x.during(history.Fault{Name: name, Node: space.Name}, []string{space.Name}, func() {
		if x.c.switchSpace(space.Name, !space.Exact, x.stop) {
			x.mu.Lock()
			defer x.mu.Unlock()
			x.counts[name]++
		}
	})
}
