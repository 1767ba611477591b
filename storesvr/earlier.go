package storesvr

import (
	"slices"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// closedDirectoryPoll is how often a store without data asks whether the directory has been opened.
const closedDirectoryPoll = 250 * time.Millisecond

// lostData decides whether a Set that is about to be bootstrapped may have issued numbers before. The first
// Set may have, unless an operator has declared it new. An added Set needs no such step: it has lost
// counters only if the directory assigns keys to it.
type lostData struct {
	possible, added bool
	// ownsKeys is nil until the directory has answered.
	ownsKeys atomic.Pointer[bool]
}

// result implements raftnode.Config.LostData.
func (l *lostData) result() (lost bool, whyUnknown string) {
	if !l.possible || !l.added {
		return l.possible, ""
	}
	if owns := l.ownsKeys.Load(); owns != nil {
		return *owns, ""
	}
	return false, "only an open directory can tell whether this Set is new or has lost its keys: check the directory setting, and " +
		"start the first Set, or recover it as in " + status.RecoveryRunbook
}

// askDirectory finds out whether an added Set that has no data owns keys.
func (n *Node) askDirectory(l *lostData) {
	for l.possible && l.added && !n.bootstrapped() {
		rep, p, err := n.moves.AwaitDirectory(n.ctx, n.log)
		if err != nil {
			return
		}
		// A closed directory may be an empty or stale one, which does not know of this Set's keys.
		if owns := len(p.Map.Owned(n.cfg.Set)) > 0; owns || !rep.Closed {
			l.ownsKeys.Store(&owns)
			return
		}
		if !notify.Pause(n.ctx, closedDirectoryPoll) {
			return
		}
	}
}

// warnOfIgnoredSettings logs the bootstrap settings that had no effect, because the Set existed already.
// It waits until the store has caught up, because the data on its disk may lack the latest changes.
func (n *Node) warnOfIgnoredSettings() {
	cfg := &n.cfg
	if n.WaitReady(n.ctx) != nil {
		return
	}
	var m state.Meta
	// The stores are registered after all other commands of a bootstrap.
	if err := n.group.Read(func(st *state.State) { m = st.Clone() }); err != nil || len(m.Stores) == 0 {
		return
	}
	for _, name := range terms.DroppedNames(m.Spaces()) {
		if slices.Contains(terms.LiveNames(cfg.Spaces), name) {
			n.log.Warn("the spaces setting lists a dropped space, which stays dropped: its entry only holds its position",
				zap.String("space", name))
		}
	}
	isAdmin := func(u access.User) bool { return u.Name == cfg.InitialAdmin }
	if cfg.InitialAdmin != "" && !slices.ContainsFunc(m.Users.List, isAdmin) {
		n.log.Warn("initial_admin applies only at bootstrap, and this cluster has no such user: add it with seqctl user add NAME --role admin, or remove the setting",
			zap.String("initial_admin", cfg.InitialAdmin), zap.Bool("authentication", len(m.Users.List) > 0))
	}
	// An empty Set that is closed has a passing ID, and its recovery needs the setting.
	if cfg.ClusterID != "" && m.Closed == "" && cfg.ClusterID != m.Genesis.ClusterID {
		n.log.Warn("cluster_id applies only at bootstrap, and this cluster has another: correct or remove the setting",
			zap.String("cluster_id", cfg.ClusterID), zap.String("id", m.Genesis.ClusterID))
	}
}
