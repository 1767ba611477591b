package storesvr

import (
	"context"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/growth"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

const (
	growthPoll = 250 * time.Millisecond
	// growthUnrecorded is the total counter increase after which the leader writes its counter
	// statistics to the Raft log. Statistics not yet written are lost if all stores restart.
	growthUnrecorded = growth.BaseMargin / 20
)

// recordGrowth runs on the leader and periodically saves how much the counters have grown.
func (n *Node) recordGrowth(ctx context.Context, _ *zap.Logger) {
	for notify.Pause(ctx, growthPoll) {
		n.flushGrowth(ctx)
	}
}

// flushGrowth writes statistics on counter increases to the Raft log if they have changed enough.
// It ignores failures, because the next leader has the same statistics and will write them.
func (n *Node) flushGrowth(ctx context.Context) {
	now := time.Now()
	note, due := state.NoteRecovery{Growth: n.group.Growth(), NowMS: now.UnixMilli()}, false
	_ = n.group.Read(func(st *state.State) {
		// Save a higher peak allocation rate at once, because a backup of a stopped store contains
		// only the saved statistics.
		faster := note.Growth.PeakAt(now) > st.Recovery.Growth.PeakAt(now)*5/4
		due = st.ClusterVersion() >= state.RecoveryVersion &&
			(faster || note.Growth.Total > st.Recovery.Growth.Total+growthUnrecorded || st.Untouched > st.Recovery.Floor)
	})
	if due {
		_, _ = n.leader.Decree(ctx, note)
	}
}
