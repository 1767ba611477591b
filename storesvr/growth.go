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
	note, due := state.NoteRecovery{Growth: n.group.Growth(), NowMS: time.Now().UnixMilli()}, false
	_ = n.group.Read(func(st *state.State) {
		due = st.ClusterVersion() >= state.RecoveryVersion &&
			(note.Growth.Total > st.Recovery.Growth.Total+growthUnrecorded || st.Untouched > st.Recovery.Floor)
	})
	if due {
		_, _ = n.leader.Decree(ctx, note)
	}
}
