package storesvr

import (
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/certs"
	"github.com/seqsvr/seqsvr/internal/clock"
	"github.com/seqsvr/seqsvr/internal/lease"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/admin"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/leader"
	"github.com/seqsvr/seqsvr/storesvr/moves"
	"github.com/seqsvr/seqsvr/storesvr/placement"
	"github.com/seqsvr/seqsvr/storesvr/raftnode"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/durable"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/raftnet"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// Defaults of a Config.
const (
	DefaultSections          = 1024
	DefaultRaftTimeout       = 300 * time.Millisecond
	DefaultSnapshotThreshold = 8192
	DefaultTrailingLogs      = 8192
	DefaultSnapshotInterval  = 20 * time.Second
	DefaultBackupEvery       = time.Hour
	DefaultBackupKeep        = 5
)

// Config of a Node.
type Config struct {
	// ID of the node in its Raft group; Cluster and Set that it is of.
	ID, Cluster, Set string
	// ClusterID that a first leader founds the cluster with; random if empty.
	// On a node of a founded cluster it must be that cluster's, if given.
	ClusterID string
	// RPCAddr, RaftAddr and HTTPAddr are how others reach the node.
	RPCAddr, RaftAddr, HTTPAddr string
	// Resolve finds where to dial a Raft address; nil: it is one. With it, Raft
	// addresses can be names that stay while ports change.
	Resolve func(raftAddr string) string
	// Certs secure the connections between stores; nil: they are not.
	Certs *certs.Own
	// Peers are the first members, this node among them. They count only with
	// Bootstrap, and only on an empty directory.
	Peers     []state.StoreNode
	Bootstrap bool
	// PeersAreAll: the Set never had other members, and is founded at once. For clusters
	// whose members do not change.
	PeersAreAll bool
	// Directory has RPC addresses of the StoreSvrs of the Set that has the directory.
	// Empty: this Set has it. Else its first leader takes the cluster's name, id and
	// spaces from there, and the Set owns nothing until something is moved to it.
	Directory []string
	// FreezeTimeout: a range that leaves for another Set and is not sealed by then is served again.
	FreezeTimeout time.Duration
	// PartKeys is about how many keys of a move are frozen at a time.
	PartKeys int
	// Sections and Spaces that a first leader founds the Set with.
	Sections uint32
	Spaces   []terms.Space
	// LeaseTTL is how long leases are in a Set that this node founds; later that is replicated.
	LeaseTTL time.Duration
	// RaftTimeout: a follower that hears nothing for so long begins an election.
	// At most lease.RaftTimeoutMax(LeaseTTL), and by default not above it.
	RaftTimeout time.Duration
	// A snapshot is taken after SnapshotThreshold entries (looked at about every
	// SnapshotInterval); TrailingLogs entries stay for followers that are not far behind.
	//
	// Fewer than are under way to a follower at once (two requests of raftnode.MaxAppendEntries)
	// may leave it behind until the leader takes a snapshot itself: a follower whose
	// answers got lost is that far ahead of what its leader knows. If it has compacted
	// its log meanwhile, the leader looks for an entry that both have further and
	// further down, where this one has none.
	SnapshotThreshold, TrailingLogs uint64
	SnapshotInterval                time.Duration
	Clock                           clock.Clock
	Logger                          *zap.Logger
	// Guard is to go by the users that this store knows. Nil: nobody asks one.
	Guard *access.Guard
	// DialAdmin connects to another node's Admin service. Nil: status is of this node's own view.
	DialAdmin func(addr string) (admin.Conn, error)
	// DialAlloc connects to an AllocSvr. Nil: none can be restarted.
	DialAlloc func(addr string) (admin.AllocConn, error)
	// Probe checks the advertised addresses of AllocSvrs. Nil: all count as reachable.
	Probe leader.Probe
	// DialSets connects to StoreSvrs of other Sets. Nil: there are none.
	DialSets func(addr string) (moves.Conn, error)
	// Placement has the knobs of balancing; zero fields have their defaults.
	Placement placement.Limits
	// FoundClosed: a Set that is founded serves nobody until a backup was restored, or it is reopened.
	FoundClosed bool
	// InitialAdmin is an administrator without a token that a new cluster starts with; empty for none.
	InitialAdmin string
	// BackupDir is where the node writes a backup every BackupEvery, and keeps the newest
	// BackupKeep; empty: none.
	BackupDir   string
	BackupEvery time.Duration
	BackupKeep  int
	// StateFile has the bounds of what is not flushed yet; zero fields have their defaults.
	StateFile disk.Options
	// Bugs is for fault-injection tests.
	Bugs state.Bugs
	// atStep, if set, is called before each step of a move that this node drives: for tests.
	atStep func(step string)
}

func (c Config) withDefaults() Config {
	if c.Sections == 0 {
		c.Sections = DefaultSections
	}
	if len(c.Spaces) == 0 {
		c.Spaces = terms.DefaultSpaces()
	}
	if c.LeaseTTL == 0 {
		c.LeaseTTL = lease.DefaultTTL
	}
	if c.RaftTimeout == 0 {
		c.RaftTimeout = min(DefaultRaftTimeout, lease.RaftTimeoutMax(c.LeaseTTL))
	}
	if c.SnapshotThreshold == 0 {
		c.SnapshotThreshold = DefaultSnapshotThreshold
	}
	if c.TrailingLogs == 0 {
		c.TrailingLogs = DefaultTrailingLogs
	}
	if c.SnapshotInterval == 0 {
		c.SnapshotInterval = DefaultSnapshotInterval
	}
	if c.FreezeTimeout == 0 {
		c.FreezeTimeout = sets.FreezeTimeoutDefault
	}
	if c.PartKeys == 0 {
		c.PartKeys = sets.PartKeysDefault
	}
	if c.BackupEvery == 0 {
		c.BackupEvery = DefaultBackupEvery
	}
	if c.BackupKeep == 0 {
		c.BackupKeep = DefaultBackupKeep
	}
	if c.Clock == nil {
		c.Clock = clock.Boottime()
	}
	if c.Logger == nil {
		c.Logger = zap.NewNop()
	}
	return c
}

// ConfigError names a setting that cannot be used, and why.
type ConfigError struct{ Key, Reason string }

func (e *ConfigError) Error() string { return fmt.Sprintf("storesvr: %s: %s", e.Key, e.Reason) }

func (c *Config) validate() error {
	for _, r := range []struct{ key, value string }{
		{"id", c.ID}, {"cluster", c.Cluster}, {"set", c.Set}, {"rpc_addr", c.RPCAddr}, {"raft_addr", c.RaftAddr},
	} {
		if r.value == "" {
			return &ConfigError{Key: r.key, Reason: "must not be empty"}
		}
		if len(r.value) > raftnet.TextMax {
			return &ConfigError{Key: r.key, Reason: fmt.Sprintf("%d bytes, at most %d are allowed", len(r.value), raftnet.TextMax)}
		}
	}
	if problems := c.CheckLimits(); len(problems) > 0 {
		return problems[0]
	}
	if len(c.Directory) > 0 && c.DialSets == nil {
		return &ConfigError{Key: "directory", Reason: "this node cannot call other Sets"}
	}
	if !c.Bootstrap {
		return nil
	}
	self := false
	seen := map[string]bool{}
	for _, p := range c.Peers {
		if p.ID == "" || p.RaftAddr == "" {
			return &ConfigError{Key: "peers", Reason: "each needs an id and a raft address"}
		}
		if seen[p.ID] {
			return &ConfigError{Key: "peers", Reason: fmt.Sprintf("%q is listed twice", p.ID)}
		}
		seen[p.ID] = true
		if p.ID == c.ID {
			self = true
			if p.RaftAddr != c.RaftAddr {
				return &ConfigError{Key: "peers", Reason: fmt.Sprintf("%q has raft address %s there, but %s is its own", p.ID, p.RaftAddr, c.RaftAddr)}
			}
		}
	}
	if !self {
		return &ConfigError{Key: "peers", Reason: fmt.Sprintf("%q, this node, is not among them", c.ID)}
	}
	return nil
}

// CheckLimits returns every problem with Sections, LeaseTTL, RaftTimeout, FreezeTimeout,
// PartKeys and Directory. It applies no defaults, so it can check a configuration file.
func (c *Config) CheckLimits() (problems []*ConfigError) {
	add := func(bad bool, key, format string, a ...any) {
		if bad {
			problems = append(problems, &ConfigError{Key: key, Reason: fmt.Sprintf(format, a...)})
		}
	}
	add(c.Sections < 1 || c.Sections > state.SectionsMax, "sections", "%d is outside [1, %d]", c.Sections, state.SectionsMax)
	add(c.LeaseTTL < lease.TTLMin, "lease_ttl", "%v is below the minimum of %v", c.LeaseTTL, lease.TTLMin)
	most := lease.RaftTimeoutMax(c.LeaseTTL)
	add(c.LeaseTTL >= lease.TTLMin && c.RaftTimeout > most, "raft_timeout",
		"%v is more than %v, a fifth of the lease_ttl of %v: a leader that was deposed may acknowledge a lease for that long", c.RaftTimeout, most, c.LeaseTTL)
	add(c.FreezeTimeout < sets.FreezeTimeoutMin, "freeze_timeout", "%v is below the minimum of %v", c.FreezeTimeout, sets.FreezeTimeoutMin)
	add(c.PartKeys < sets.PartKeysMin || c.PartKeys > sets.PartKeysMax, "part_keys", "%d is outside [%d, %d]", c.PartKeys, sets.PartKeysMin, sets.PartKeysMax)
	for i, a := range c.Directory {
		add(a == "" || len(a) > raftnet.TextMax, "directory", "%q is not an address", a)
		add(a == c.RPCAddr, "directory", "%s is this node itself: leave it empty on the Set that is to have the directory", a)
		add(slices.Contains(c.Directory[:i], a), "directory", "%s is listed twice", a)
	}
	return problems
}

// raftNode is what the Raft group needs of it.
func (c *Config) raftNode(changed *notify.Signal) raftnode.Config {
	return raftnode.Config{
		ID: c.ID, Cluster: c.Cluster, Set: c.Set, ClusterID: c.ClusterID,
		Peers: c.Peers, Bootstrap: c.Bootstrap, PeersAreAll: c.PeersAreAll, FoundClosed: c.FoundClosed, Timeout: c.RaftTimeout,
		SnapshotThreshold: c.SnapshotThreshold, TrailingLogs: c.TrailingLogs, SnapshotInterval: c.SnapshotInterval,
		Changed: changed, Logger: c.Logger, Bugs: c.Bugs,
	}
}

// OpenDisk opens a node's directory. It refuses that of another cluster, Set or
// node, a damaged one, and one of which a part is missing; it never resets one.
func OpenDisk(dir string, cfg Config) (durable.Storage, error) {
	cfg = cfg.withDefaults()
	node := cfg.raftNode(nil)
	return durable.OpenDisk(dir, node.Identity(), cfg.Logger, cfg.StateFile)
}

// NewTransport listens for the peers on an address. It advertises cfg.RaftAddr, or
// what it listens on if that is empty.
func NewTransport(cfg Config, listen string) (*raftnet.Transport, error) {
	cfg = cfg.withDefaults()
	return raftnet.NewTransport(raftnet.TransportConfig{RaftAddr: cfg.RaftAddr, Resolve: cfg.Resolve, Certs: cfg.Certs, Logger: cfg.Logger}, listen)
}

// node is what those who act on this node know of it alike.
func (c *Config) node(changed *notify.Signal) leader.Node {
	return leader.Node{
		Cluster: c.Cluster, Set: c.Set, Self: state.StoreNode{ID: c.ID, RaftAddr: c.RaftAddr, RPCAddr: c.RPCAddr, HTTPAddr: c.HTTPAddr}, LeaseTTL: c.LeaseTTL,
		Events: leader.NewEvents(c.Set, c.Logger), Changed: changed, Logger: c.Logger, Bugs: c.Bugs,
	}
}
