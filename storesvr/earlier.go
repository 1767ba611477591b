package storesvr

import (
	"slices"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/internal/offsite"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// closedDirectoryPoll is how often a store without data asks whether the directory has been restored.
const closedDirectoryPoll = 250 * time.Millisecond

// earlierData decides whether a Set that is about to be bootstrapped has issued numbers before.
//
// For the first Set, any evidence suffices. An added Set may only have the name of one that was retired, or
// that an ancestor of the cluster had, and their backups stay for ever. It has lost counters only if the
// directory assigns keys to it.
type earlierData struct {
	// local is the evidence on this machine. search is nil if the bucket need not be asked.
	local  bool
	search *offsite.Search
	// added is true for a Set other than the first. ownsKeys is nil until the directory has answered.
	added    bool
	ownsKeys atomic.Pointer[bool]
}

func newEarlierData(cfg *Config, uploads *offsite.Uploader) *earlierData {
	e := &earlierData{local: cfg.HasEarlierData, added: len(cfg.Directory) > 0}
	if uploads != nil && !e.local && !cfg.FoundClosed {
		e.search = uploads.NewSearch(cfg.Set)
	}
	return e
}

func (e *earlierData) evidence() (found bool, whyUnknown string) {
	if e.search != nil {
		return e.search.Result()
	}
	return e.local, ""
}

func (e *earlierData) found() bool {
	found, _ := e.evidence()
	return found
}

// result implements raftnode.Config.EarlierBackups.
func (e *earlierData) result() (lost bool, whyUnknown string) {
	if found, whyUnknown := e.evidence(); !found || !e.added {
		return found, whyUnknown
	}
	if owns := e.ownsKeys.Load(); owns != nil {
		return *owns, ""
	}
	return false, "there is earlier data of a Set of this name, and only an open directory can tell whether it owns keys: " +
		"start, recover or restore the first Set; if that restore needs this Set, start it with found_closed"
}

// seekEarlierData asks the bucket and the directory, as far as the result depends on them.
func (n *Node) seekEarlierData(e *earlierData) {
	if e.search != nil {
		e.search.Run(n.ctx, n.bootstrapped)
	}
	if !e.found() || !e.added {
		return
	}
	for !n.bootstrapped() {
		rep, p, err := n.moves.AwaitDirectory(n.ctx, n.log)
		if err != nil {
			return
		}
		// A closed directory may be an empty or stale one, which does not know of this Set's keys.
		if owns := len(p.Map.Owned(n.cfg.Set)) > 0; owns || !rep.Closed {
			if e.ownsKeys.Store(&owns); !owns {
				n.log.Info("the directory assigns no keys to this Set, so its earlier data needs no restore")
			}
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
	if cfg.ClusterID != "" && cfg.ClusterID != m.Genesis.ClusterID {
		n.log.Warn("cluster_id applies only at bootstrap, and this cluster has another: correct or remove the setting",
			zap.String("cluster_id", cfg.ClusterID), zap.String("id", m.Genesis.ClusterID))
	}
	if cfg.FoundClosed && m.Closed == "" && m.Genesis.Closed == "" && m.Untouched == 0 {
		n.log.Warn("found_closed applies only at bootstrap, and this Set was bootstrapped open: to restore a backup, use seqctl restore --close")
	}
}
