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
	// commitTimeout is after how long without a proposal a follower is told how far the log
	// is committed; until then, and for as long again at most, the last commands are not
	// applied there. Nobody is served by followers, and telling them more often was most of
	// what an idle cluster did.
	commitTimeout = 200 * time.Millisecond
	// MaxAppendEntries bounds one request to a follower that is behind. Raft
	// bounds it by nothing else, and entries are whole batches: were it larger than
	// can be sent and synced within IOTimeout, the follower would never catch
	// up. It is also how many proposals go into one write of the log; there is
	// hardly more than one of each AllocSvr at a time.
	MaxAppendEntries = 128
	// EntryMax bounds the bytes of a command that is proposed encoded, and so one entry.
	EntryMax = 4 << 20
	// quietTimeouts: how many Raft timeouts a newcomer listens to no leader. A
	// leader without a quorum steps down within less than one.
	quietTimeouts = 3
	// quiesceMax bounds the wait for Raft's answers when stopping.
	quiesceMax = 5 * time.Second
	// quiesceFailed is the same after a failure, when some answers will never come.
	quiesceFailed = time.Second
)

// Config of a Group. Only ClusterID and the switches may be left empty.
type Config struct {
	// ID of the node in its group; Cluster and Set that it is of.
	ID, Cluster, Set string
	// ClusterID that the state must be of, if it is known.
	ClusterID string
	// Peers are the first members. They count only with Bootstrap, and only on an
	// empty directory.
	Peers     []state.StoreNode
	Bootstrap bool
	// PeersAreAll: the Set never had other members, so nobody else needs to be waited for.
	PeersAreAll bool
	// FoundClosed asks that the Set start closed, whichever store bootstraps it.
	FoundClosed bool
	// Timeout: a follower that hears nothing for so long begins an election.
	Timeout time.Duration
	// SnapshotThreshold, TrailingLogs and SnapshotInterval: see storesvr.Config.
	SnapshotThreshold, TrailingLogs uint64
	SnapshotInterval                time.Duration
	// Changed is given when the meta state may have changed.
	Changed *notify.Signal
	Logger  *zap.Logger
	// Bugs is for fault-injection tests only.
	Bugs state.Bugs
}

// Identity is whose the storage must be.
func (c *Config) Identity() disk.Identity {
	return disk.Identity{Cluster: c.Cluster, Set: c.Set, Node: c.ID, ClusterID: c.ClusterID}
}

func (g *Group) raftConfig() *raft.Config {
	c := raft.DefaultConfig()
	c.LocalID = raft.ServerID(g.cfg.ID)
	c.HeartbeatTimeout = g.cfg.Timeout
	c.ElectionTimeout = g.cfg.Timeout
	// The longest that Raft allows: what rests on leadership is verified each
	// time, so a short lease would only make a busy machine lose its leader.
	c.LeaderLeaseTimeout = g.cfg.Timeout
	c.CommitTimeout = commitTimeout
	c.MaxAppendEntries = MaxAppendEntries
	c.BatchApplyCh = true
	c.ShutdownOnRemove = false
	c.SnapshotThreshold = g.cfg.SnapshotThreshold
	c.SnapshotInterval = g.cfg.SnapshotInterval
	c.TrailingLogs = g.cfg.TrailingLogs
	// The state is in state.db; catchUp has seen to it that it is not behind the snapshots.
	c.NoSnapshotRestoreOnStart = true
	c.NoLegacyTelemetry = true
	c.NotifyCh = g.leads
	c.Logger = zaplog.New(g.log.Named("raft"))
	return c
}
