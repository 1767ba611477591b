package leader

import (
	"time"

	"github.com/seqsvr/seqsvr/internal/budget"
	"github.com/seqsvr/seqsvr/internal/clock"
	"github.com/seqsvr/seqsvr/storesvr/raftnode"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// requestAge continues the clock on which request IDs age. It stands still between two terms, which
// only keeps IDs longer.
type requestAge struct {
	// startMS is the age that the state had at the time start of the leader's monotonic clock.
	startMS int64
	start   time.Duration
}

// at returns the age at a time of the leader's clock. It is never 0, which would mean "none".
func (a requestAge) at(now time.Duration) int64 {
	return max(1, a.startMS+(now-a.start).Milliseconds())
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
		if st.ClusterVersion() >= state.AgeVersion {
			round.AgeMS = t.age.at(l.cfg.Clock.Now())
			round.GeneratedMax = budget.GeneratedIDs(round.RequestsMax, uint64(st.Requests.Len()))
		}
	})
	return round, err
}
