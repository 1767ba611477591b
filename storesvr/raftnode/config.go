package raftnode

import (
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/logs"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

const (
	// commitTimeout is how long an idle leader waits before it sends the commit index to its
	// followers. They may lag by twice this long, which is harmless because they serve no clients.
	// A shorter wait would add load to an idle cluster.
	commitTimeout = 200 * time.Millisecond
	// MaxAppendEntries limits the log entries in one replication request. Entries can be large, and
	// a lagging follower never catches up if a request takes longer than IOTimeout. Raft also uses
	// it to limit the proposals per log write.
	MaxAppendEntries = 128
	// EntryMax is the maximum size in bytes of an encoded command that a store accepts from another
	// node, and therefore of one log entry.
	EntryMax = 4 << 20
	// quietTimeouts is how long a node ignores all leaders after losing its data, in multiples of
	// the Raft timeout. It is long enough for a leader that depends on this node for a quorum to
	// step down.
	quietTimeouts = 3
	// quiesceMax is how long a stopping node waits for its in-flight Raft calls.
	quiesceMax = 5 * time.Second
	// quiesceFailed is how long a failed node waits for its in-flight Raft calls. It is short
	// because some of those calls never return.
	quiesceFailed = time.Second
)

// Config configures a Group. Only the boolean options may be left empty.
type Config struct {
	// ID identifies the node in its Raft group. Cluster and Set name the cluster and the Set that
	// it belongs to.
	ID, Cluster, Set string
	// Peers are the initial members. They are used to bootstrap only if Bootstrap is set and the
	// data directory is empty.
	Peers     []state.StoreNode
	Bootstrap bool
	// PeersAreAll declares that Peers lists every member that the Set has ever had. The node can
	// then bootstrap without first waiting to hear from unlisted members.
	PeersAreAll bool
	// LostData, if not nil, reports whether an empty Set may have issued numbers before. The Set then starts closed,
	// even if another store bootstraps it. While that is unknown, whyUnknown says why, and this node bootstraps
	// nothing. It must not block.
	LostData func() (lost bool, whyUnknown string)
	// Timeout is how long a follower waits to hear from the leader before it starts an election.
	Timeout time.Duration
	// SnapshotThreshold, TrailingLogs and SnapshotInterval are documented in storesvr.Config.
	SnapshotThreshold, TrailingLogs uint64
	SnapshotInterval                time.Duration
	// RequestsMax is how many request IDs fit this node's memory. The node tells its peers.
	RequestsMax uint64
	// Changed is signaled when the Set's metadata may have changed.
	Changed *notify.Signal
	Logger  *zap.Logger
	// Bugs is for fault-injection tests only.
	Bugs state.Bugs
}

// Identity returns the identity that the node's storage must have.
func (c *Config) Identity() disk.Identity {
	return disk.Identity{Cluster: c.Cluster, Set: c.Set, Node: c.ID}
}

func (g *Group) raftConfig() *raft.Config {
	c := raft.DefaultConfig()
	c.LocalID = raft.ServerID(g.cfg.ID)
	c.HeartbeatTimeout = g.cfg.Timeout
	c.ElectionTimeout = g.cfg.Timeout
	// Use the longest leader lease that Raft allows. Every operation that depends on leadership
	// verifies it, so a shorter lease would only cause needless elections on a busy machine.
	c.LeaderLeaseTimeout = g.cfg.Timeout
	c.CommitTimeout = commitTimeout
	c.MaxAppendEntries = MaxAppendEntries
	c.BatchApplyCh = true
	c.ShutdownOnRemove = false
	c.SnapshotThreshold = g.cfg.SnapshotThreshold
	c.SnapshotInterval = g.cfg.SnapshotInterval
	c.TrailingLogs = g.cfg.TrailingLogs
	// The node has already loaded its state from disk, so Raft must not restore a snapshot.
	c.NoSnapshotRestoreOnStart = true
	c.NoLegacyTelemetry = true
	c.NotifyCh = g.leadership
	c.Logger = logs.HCLog(g.log.Named("raft"))
	return c
}

// reconfigure changes the settings that Raft can change while it runs.
func (g *Group) reconfigure(change func(*raft.ReloadableConfig)) {
	g.reconfiguring.Lock()
	defer g.reconfiguring.Unlock()
	old := g.raft.ReloadableConfig()
	changed := old
	change(&changed)
	if changed == old {
		return
	}
	if err := g.raft.ReloadConfig(changed); err != nil {
		g.log.Warn("raft's settings were not changed", zap.Error(err))
	}
}
