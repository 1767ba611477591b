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
	// growthUnrecorded is how far the measured counter growth may exceed the replicated value. The
	// excess is forgotten if all stores restart.
	growthUnrecorded = growth.BaseMargin / 20
)

// recordGrowth runs on the leader and keeps Meta.Recovery up to date.
func (n *Node) recordGrowth(ctx context.Context, _ *zap.Logger) {
	for notify.Pause(ctx, growthPoll) {
		n.flushGrowth(ctx)
	}
}

// flushGrowth records the measured counter growth in the replicated state if an update is due. It
// ignores failures, because every replica measures growth and the next leader records it.
func (n *Node) flushGrowth(ctx context.Context) {
	now := time.Now()
	note, due := state.NoteRecovery{Growth: n.group.Growth(), NowMS: now.UnixMilli()}, false
	_ = n.group.Read(func(st *state.State) {
		// Record a higher peak rate promptly, because a backup made from a stopped store's
		// directory has only the recorded peak.
		faster := note.Growth.PeakAt(now) > st.Recovery.Growth.PeakAt(now)*5/4
		due = st.ClusterVersion() >= state.RecoveryVersion &&
			(faster || note.Growth.Total > st.Recovery.Growth.Total+growthUnrecorded || st.Untouched > st.Recovery.Floor)
	})
	if due {
		_, _ = n.leader.Decree(ctx, note)
	}
}
