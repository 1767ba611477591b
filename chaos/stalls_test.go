package chaos

import (
	"context"
	"time"

	"github.com/seqsvr/seqsvr/chaos/history"
)

// noteStalls records, until ctx ends, each stall of the test machine that is long enough to expire
// leases. A stall is recorded as a fault that may lose the memory of every owner. The cluster is
// not to blame for it, since a paused virtual machine also pauses the clients.
func noteStalls(ctx context.Context, rec *history.Recorder, owners int, ttl time.Duration) {
	const every = 20 * time.Millisecond
	tick := time.NewTicker(every)
	defer tick.Stop()
	last := rec.Stamp()
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-tick.C:
		}
		now := rec.Stamp()
		if time.Duration(now-last) >= ttl/2 {
			rec.Add(history.Fault{Name: "stall", Start: last, End: now, Losses: owners})
		}
		last = now
	}
}
