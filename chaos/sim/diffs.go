package sim

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seqsvr/seqsvr/chaos/load"
	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/notify"
)

const (
	diffHost  = "reader"
	diffEvery = 250 * time.Millisecond
)

// losesData lists the faults during which the stores may have forgotten gaps.
var losesData = map[string]bool{"old-stores": true, "lose-disks": true, "recover": true}

// watchDiffs checks Diff until ctx ends, for a reader who has seen nothing and for one who keeps up.
func (c *Cluster) watchDiffs(ctx context.Context) {
	reader, err := c.dial(diffHost, uint64(c.opt.Clients))
	if err != nil {
		return // the workload reports an unavailable cluster
	}
	defer reader.Close()
	names := c.keys()
	seen := make([]atomic.Int64, len(names))
	var calls sync.WaitGroup
	defer calls.Wait()
	for notify.Pause(ctx, diffEvery) {
		calls.Go(func() { c.checkDiffs(ctx, reader, names, seen) })
	}
}

// checkDiffs compares one Diff with the gaps before and after it. The numbers that it counts outside gaps must
// also all have been issued, so there cannot be more of them than the clients have asked for.
func (c *Cluster) checkDiffs(ctx context.Context, reader *client.Client, names []string, seen []atomic.Int64) {
	var keys []client.Key
	var marks []client.Mark
	for i, name := range names {
		keys = append(keys, load.Key(name))
		marks = append(marks, client.Mark{Key: keys[i]}, client.Mark{Key: keys[i], Last: seen[i].Load()})
	}
	ended := c.dataLossesEnded.Load()
	// Each call has its own limit, so that a key without an owner does not fail the others.
	before := within(ctx, c.opt.CallTimeout, reader.GapsMany, keys)
	diffs := within(ctx, c.opt.CallTimeout, reader.Diff, marks)
	after := within(ctx, c.opt.CallTimeout, reader.GapsMany, keys)
	if c.dataLossesBegun.Load() != ended {
		return
	}
	for n, d := range diffs {
		i := n / 2
		if d.Err != nil || d.InHoles < 0 {
			continue
		}
		seen[i].Store(d.Current)
		if asked := c.monitor.askedFor(names[i]); d.Missing-d.InHoles > asked {
			c.monitor.violation("wrong diff: %s has %d numbers, %d of them in gaps, but at most %d were issued", names[i], d.Missing, d.InHoles, asked)
		}
		if before != nil && before[i].Err == nil && d.InHoles < inGaps(d, before[i].Gaps) {
			c.monitor.violation("diff misses a gap: %s has %d numbers in gaps from %d to %d, but had the gaps %v", names[i], d.InHoles, d.Last, d.Current, before[i].Gaps)
		}
		if after != nil && after[i].Err == nil && d.InHoles > inGaps(d, after[i].Gaps) {
			c.monitor.violation("diff invents a gap: %s has %d numbers in gaps from %d to %d, but has the gaps %v", names[i], d.InHoles, d.Last, d.Current, after[i].Gaps)
		}
	}
}

// within returns the results of a call for many keys, each with its own error.
func within[In, Out any](ctx context.Context, limit time.Duration, call func(context.Context, []In) ([]Out, error), in []In) []Out {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	out, _ := call(ctx, in)
	return out
}

func inGaps(d client.Difference, gaps []client.Gap) (n int64) {
	for _, g := range gaps {
		n += max(0, min(g.To, d.Current)-max(g.From-1, d.Last))
	}
	return n
}
