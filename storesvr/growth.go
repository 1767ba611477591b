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
	// growthUnrecorded is how much growth a restart of all stores may forget.
	growthUnrecorded = growth.BaseMargin / 20
)

// recordGrowth is the leader's duty to keep Meta.Recovery current.
func (n *Node) recordGrowth(ctx context.Context, _ *zap.Logger) {
	for notify.Pause(ctx, growthPoll) {
		n.flushGrowth(ctx)
	}
}

// flushGrowth ignores failures: every replica measures growth, and the next leader records it.
func (n *Node) flushGrowth(ctx context.Context) {
	now := time.Now()
	note, due := state.NoteRecovery{Growth: n.group.Growth(), NowMS: now.UnixMilli()}, false
	_ = n.group.Read(func(st *state.State) {
		// A backup of a stopped store's directory knows only the recorded peak.
		faster := note.Growth.PeakAt(now) > st.Recovery.Growth.PeakAt(now)*5/4
		due = st.ClusterVersion() >= state.RecoveryVersion &&
			(faster || note.Growth.Total > st.Recovery.Growth.Total+growthUnrecorded || st.Untouched > st.Recovery.Floor)
	})
	if due {
		_, _ = n.leader.Decree(ctx, note)
	}
}
