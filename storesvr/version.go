package storesvr

import (
	"context"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/backoff"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// versionRetry is the delay between attempts to enable a new cluster version. The attempts
// can go on for days during a rolling upgrade.
var versionRetry = backoff.Policy{First: 10 * time.Millisecond, Longest: time.Second}

// Each delay is used versionRetryRepeats times, so that a new cluster enables its version promptly.
const versionRetryRepeats = 3

// enableVersion runs on the leader and enables this binary's cluster version once every node
// supports it.
func (n *Node) enableVersion(ctx context.Context, log *zap.Logger) {
	reason := ""
	for pauses := 0; n.group.ClusterVersion() < state.MaxVersion; pauses++ {
		// The directory Set is raised last, because the other Sets read its data.
		err := n.moves.CheckOtherSets(ctx, state.MaxVersion)
		if err == nil {
			err = n.leader.EnableVersion(ctx, state.MaxVersion)
		}
		if err == nil {
			log.Info("cluster version raised", zap.Int("version", state.MaxVersion))
			return
		}
		if !notify.Pause(ctx, versionRetry.Delay(pauses/versionRetryRepeats)) {
			return
		}
		if err.Error() != reason {
			reason = err.Error()
			log.Info("cluster version not raised yet", zap.String("reason", reason))
		}
	}
}
