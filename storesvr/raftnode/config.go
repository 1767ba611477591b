package raftnode

import (
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/zaplog"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

const (
	// commitTimeout is how long an idle leader waits before it sends the commit index to its
	// followers. Followers may apply the last commands up to twice this late. That is harmless
	// because followers serve no clients, and more frequent messages would dominate an idle
	// cluster's load.
	commitTimeout = 200 * time.Millisecond
	// MaxAppendEntries limits one request to a lagging follower. Raft has no byte limit, and
	// entries are whole batches. If a request could not be sent and synced within IOTimeout, the
	// follower would never catch up. It also limits the proposals per log write, which rarely
	// exceed one per AllocSvr.
	MaxAppendEntries = 128
	// EntryMax is the maximum size in bytes of an encoded command that a store accepts from another
	// node, and therefore of one log entry.
	EntryMax = 4 << 20
	// quietTimeouts is how many Raft timeouts a wiped or stale node waits before it accepts a
	// leader. A leader that needs this node for its quorum steps down within one timeout.
	quietTimeouts = 3
	// quiesceMax is how long a stopping node waits for its in-flight Raft calls.
	quiesceMax = 5 * time.Second
	// quiesceFailed is how long a failed node waits for its in-flight Raft calls. It is short
	// because some of those calls never return.
	quiesceFailed = time.Second
)

// Config configures a Group. Only ClusterID and the boolean options may be left empty.
type Config struct {
	// ID identifies the node in its Raft group. Cluster and Set name the cluster and the Set that
	// it belongs to.
	ID, Cluster, Set string
	// ClusterID, if not empty, is the cluster ID that the stored state must have.
	ClusterID string
	// Peers are the initial members. They form the Raft configuration only if Bootstrap is set and
	// the directory is empty.
	Peers     []state.StoreNode
	Bootstrap bool
	// PeersAreAll declares that the Set never had members other than Peers. Bootstrap then skips
	// waiting for such members to make contact.
	PeersAreAll bool
	// FoundClosed requests that a new Set serve nothing until it is restored or reopened. It takes
	// effect even if another store bootstraps the Set.
	FoundClosed bool
	// Timeout is how long a follower waits to hear from the leader before it starts an election.
	Timeout time.Duration
	// SnapshotThreshold, TrailingLogs and SnapshotInterval are documented in storesvr.Config.
	SnapshotThreshold, TrailingLogs uint64
	SnapshotInterval                time.Duration
	// Changed is signaled when the meta state may have changed.
	Changed *notify.Signal
	Logger  *zap.Logger
	// Bugs is for fault-injection tests only.
	Bugs state.Bugs
}

// Identity returns the identity that the node's storage must have.
func (c *Config) Identity() disk.Identity {
	return disk.Identity{Cluster: c.Cluster, Set: c.Set, Node: c.ID, ClusterID: c.ClusterID}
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
	// Raft need not restore a snapshot at startup, because the state is persisted in state.db and
	// catchUp has already restored any newer snapshot.
	c.NoSnapshotRestoreOnStart = true
	c.NoLegacyTelemetry = true
	c.NotifyCh = g.leads
	c.Logger = zaplog.New(g.log.Named("raft"))
	return c
}
