package sim

import (
	"context"
	"sync"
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

// watchDiffs asks for all keys' unread counts until ctx ends. The numbers that Diff counts outside
// gaps must all have been issued, so there cannot be more of them than the clients have asked for.
func (c *Cluster) watchDiffs(ctx context.Context) {
	reader, err := c.dial(diffHost, uint64(c.opt.Clients))
	if err != nil {
		return // the workload reports an unavailable cluster
	}
	defer reader.Close()
	keys := c.keys()
	marks := make([]client.Mark, len(keys))
	for i, key := range keys {
		marks[i].Key = load.Key(key)
	}
	var calls sync.WaitGroup
	defer calls.Wait()
	for notify.Pause(ctx, diffEvery) {
		calls.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, c.opt.CallTimeout)
			defer cancel()
			ended := c.dataLossesEnded.Load()
			diffs, _ := reader.Diff(ctx, marks)
			if c.dataLossesBegun.Load() != ended {
				return
			}
			for i, d := range diffs {
				if asked := c.monitor.askedFor(keys[i]); d.Err == nil && d.InHoles >= 0 && d.Missing-d.InHoles > asked {
					c.monitor.violation("wrong diff: %s has %d numbers, %d of them in gaps, but at most %d were issued", keys[i], d.Missing, d.InHoles, asked)
				}
			}
		})
	}
}
