package leader

import (
	"context"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/internal/clock"
	"github.com/seqsvr/seqsvr/internal/memory"
	"github.com/seqsvr/seqsvr/storesvr/raftnode"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/requestlog"
)

// ageClock is one term's part of the clock on which request IDs age, which package requestlog defines.
// It starts with the term's first reading, at the age that the state has then. No time before that
// counts, be it an election or an idle period.
type ageClock struct {
	mu      sync.Mutex
	running bool
	// startMS is the age at the time start of the leader's monotonic clock.
	startMS int64
	start   time.Duration
}

// read returns the age for a round. It is never 0, which would mean "none".
func (c *ageClock) read(log *requestlog.Log, now time.Duration) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	// A log that was never used ignores the readings, so the clock must not run ahead of it.
	if !c.running || !log.Used() {
		c.running, c.startMS, c.start = true, log.AgeMS, now
	}
	return max(1, c.startMS+(now-c.start).Milliseconds())
}

// newRound returns a round without batches. It carries all that decides which request IDs are
// dropped, so that replicas with different clocks and memory stay equal.
func (l *Leader) newRound() (state.Round, error) {
	t := l.acting()
	if t == nil {
		return state.Round{}, raftnode.ErrNotLeader
	}
	capacity, allKnown := l.group.LeastRequestsMax(uint64(l.cfg.RequestsMax))
	round := state.Round{NowMS: clock.Wall(l.cfg.Clock).UnixMilli(), RequestsMax: capacity}
	err := l.group.Read(func(st *state.State) {
		// A store that this leader has not met may be the smallest.
		if !allKnown && st.Requests.Capacity != 0 {
			round.RequestsMax = min(capacity, st.Requests.Capacity)
		}
		round.AgeMS = t.age.read(&st.Requests, l.cfg.Clock.Now())
		young := st.Generated.LenSince(round.AgeMS - memory.GeneratedKept.Milliseconds())
		round.GeneratedMax = memory.GeneratedIDs(round.RequestsMax, uint64(st.Requests.Len()), uint64(young))
	})
	return round, err
}

// StampRequests commits an empty round, which brings the age and the capacity of the request logs up
// to date. It must precede any other command that adds request IDs, or they would be as old as the
// Set's last round.
func (l *Leader) StampRequests(ctx context.Context) error {
	if l.cfg.Bugs.ImportAtOldAge {
		return nil
	}
	round, err := l.newRound()
	if err == nil {
		_, err = l.group.Propose(ctx, round)
	}
	return err
}
