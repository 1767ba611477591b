package chaos

import (
	"context"
	"time"

	"github.com/seqsvr/seqsvr/chaos/history"
)

// noteStalls detects stalls of the test machine that are long enough to expire leases. It records
// each as a possible machine loss, so that the checker accepts the resulting gaps and downtime.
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
