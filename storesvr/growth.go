package storesvr

import (
	"context"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/growth"
)

const (
	growthPoll = 250 * time.Millisecond
	// growthUnrecorded is how far the sum of all counters may grow before the leader saves its
	// growth statistics. Unsaved statistics are lost if all stores restart.
	growthUnrecorded = growth.BaseMargin / 20
)

// recordGrowth runs on the leader and periodically saves how much the counters have grown.
func (n *Node) recordGrowth(ctx context.Context, _ *zap.Logger) {
	for notify.Pause(ctx, growthPoll) {
		n.flushGrowth(ctx)
	}
}

// flushGrowth saves the counter growth statistics through Raft if they have changed enough. Errors
// are harmless, because every store has the statistics and the next leader saves them too.
func (n *Node) flushGrowth(ctx context.Context) {
	now := time.Now()
	note, due := state.NoteRecovery{Growth: n.group.Growth(), NowMS: now.UnixMilli()}, false
	_ = n.group.Read(func(st *state.State) {
		// A new peak allocation rate is saved immediately. Otherwise, a backup taken from a stopped
		// store's files would understate the rate.
		faster := note.Growth.PeakAt(now) > st.Recovery.Growth.PeakAt(now)*5/4
		due = faster || note.Growth.Total > st.Recovery.Growth.Total+growthUnrecorded || st.Untouched > st.Recovery.Floor
	})
	if due {
		_, _ = n.leader.Decree(ctx, note)
	}
}
