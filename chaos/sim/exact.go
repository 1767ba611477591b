package sim

import (
	"context"
	"time"

	"github.com/seqsvr/seqsvr/chaos/history"
	"github.com/seqsvr/seqsvr/chaos/sim/network"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// exactSpace is the extra space of runs that set Options.ExactKeys. It stays exact for the whole
// run.
var exactSpace = terms.Space{ID: 3, Name: "chat", Kind: terms.KindName, Exact: true}

// withExact adds an exact space to a run, and a fault that switches the other spaces between
// ordinary and exact.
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
		if c.putSpace(q, nil) {
			return
		}
	}
	c.monitor.violation("the exact space cannot be added")
}

// putSpace creates a space or changes its mode, and reports whether the leader confirmed the
// request.
func (c *Cluster) putSpace(q *seqpb.SpaceAddRequest, stop <-chan struct{}) (done bool) {
	c.operateAt(c.sets[0], stop, func(ctx context.Context, addr string, op *network.Process) bool {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		rep, err := network.SetAdminConn(c.net.Dial(op, addr)).SpaceAdd(ctx, q)
		done = err == nil && !refused(rep.Refusal)
		return done
	})
	return done
}

// injectSwitchSpace makes an ordinary space exact, or the reverse. It does not wait until the
// owners have released their reserved ranges, so other faults and the next mode change can
// interrupt the transition.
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
	end := x.begin(history.Fault{Name: name, Node: space.Name}, space.Name)
	x.wg.Go(func() {
		defer end()
		if x.c.putSpace(&seqpb.SpaceAddRequest{Space: &seqpb.Space{Name: space.Name, Exact: !space.Exact}, Change: true}, x.stop) {
			x.mu.Lock()
			defer x.mu.Unlock()
			x.counts[name]++
		}
	})
	return true
}
