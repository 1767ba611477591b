package storesvr

import (
	"context"
	"fmt"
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
		err := n.checkOtherSets(ctx)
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

// checkOtherSets returns an error until every other Set has enabled the newest cluster version. The
// directory Set must be upgraded last, because the other Sets read its data.
func (n *Node) checkOtherSets(ctx context.Context) error {
	var names []string
	if err := n.group.Read(func(st *state.State) {
		if st.Directory != nil {
			names = st.Published.Map.Sets
		}
	}); err != nil {
		return err
	}
	for _, set := range names {
		if set == n.cfg.Set {
			continue
		}
		rep, err := n.moves.CheckQuorum(ctx, set, n.moves.Addresses(set))
		if err != nil {
			return err
		}
		if rep.ClusterVersion < state.MaxVersion {
			return fmt.Errorf("set %q is still at cluster version %d", set, max(1, rep.ClusterVersion))
		}
	}
	return nil
}
