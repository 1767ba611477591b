package storesvr

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/certs"
	"github.com/seqsvr/seqsvr/internal/clock"
	"github.com/seqsvr/seqsvr/internal/lease"
	"github.com/seqsvr/seqsvr/internal/memory"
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

// Default values for Config.
const (
	DefaultSections          = 1024
	DefaultRaftTimeout       = 300 * time.Millisecond
	DefaultSnapshotThreshold = 8192
	DefaultTrailingLogs      = 8192
	DefaultSnapshotInterval  = 20 * time.Second
	DefaultBackupEvery       = time.Hour
	DefaultBackupKeep        = 5
)

// DefaultRaftTimeoutFor returns DefaultRaftTimeout, lowered if it is too long for the given lease.
func DefaultRaftTimeoutFor(leaseTTL time.Duration) time.Duration {
	return min(DefaultRaftTimeout, lease.RaftTimeoutMax(leaseTTL))
}

// Config configures a Node.
type Config struct {
	// ID identifies the node in its Raft group. Cluster and Set name the cluster and the Set that
	// the node belongs to.
	ID, Cluster, Set string
	// ClusterID is the ID with which the first leader bootstraps the cluster; a random ID is used
	// if it is empty, or if the Set starts closed. A node of an existing cluster only warns if it differs, because a recovery
	// brings the ID of its backup to nodes whose settings may be new.
	ClusterID string
	// RPCAddr, RaftAddr and HTTPAddr are how others reach the node.
	RPCAddr, RaftAddr, HTTPAddr string
	// Resolve maps a Raft address to the address to dial, so that Raft addresses can be stable
	// names while ports change. If it is nil, Raft addresses are dialed directly.
	Resolve func(raftAddr string) string
	// Certs secures the connections between stores. If it is nil, they are unencrypted.
	Certs *certs.Own
	// Peers lists the initial members, including this node. It is used only if Bootstrap is set and
	// the data directory is empty.
	Peers     []state.StoreNode
	Bootstrap bool
	// PeersAreAll declares that the Set has never had members other than those in Peers. The Set
	// can then bootstrap without delay.
	PeersAreAll bool
	// Directory lists the store addresses of the directory Set, which maps key ranges to Sets. A
	// new Set fetches the cluster's name, ID and spaces from there, and owns no keys until some are
	// migrated to it. The field is empty on the directory Set itself.
	Directory []string
	// FreezeTimeout is how long a migration may pause a chunk of keys while it waits for their
	// owners to release them. After that the source Set serves the keys again.
	FreezeTimeout time.Duration
	// PartKeys is the approximate number of keys per migration chunk.
	PartKeys int
	// Sections is the number of sections of a new Set, and Spaces lists its key spaces.
	Sections uint32
	Spaces   []terms.Space
	// LeaseTTL is the initial lease duration. It is used only when this node bootstraps the Set.
	LeaseTTL time.Duration
	// RaftTimeout is how long a follower waits without hearing from the leader before it starts an
	// election. It must not exceed lease.RaftTimeoutMax(LeaseTTL), and the default never does.
	RaftTimeout time.Duration
	// SnapshotThreshold is the number of log entries between snapshots, checked about every
	// SnapshotInterval. TrailingLogs is how many entries the log keeps after a snapshot. A large
	// state raises the threshold to about one entry per 256 keys. Large entries lower both numbers.
	//
	// TrailingLogs should be at least twice raftnode.MaxAppendEntries, to cover all entries that
	// the leader may resend. A follower that has already discarded a resent entry is stuck until
	// the leader's next snapshot.
	SnapshotThreshold, TrailingLogs uint64
	SnapshotInterval                time.Duration
	Clock                           clock.Clock
	Logger                          *zap.Logger
	// Guard authenticates requests. The node keeps its user list up to date. It may be nil.
	Guard *access.Guard
	// DialAdmin connects to another store's Admin service. It is required.
	DialAdmin func(addr string) (admin.Conn, error)
	// DialAlloc connects to an AllocSvr. If it is nil, AllocSvrs cannot be restarted.
	DialAlloc func(addr string) (admin.AllocConn, error)
	// Probe checks the advertised addresses of AllocSvrs. If it is nil, all addresses count as
	// reachable.
	Probe leader.Probe
	// DialSets connects to the StoreSvrs of other Sets. It may be nil if there are no other Sets.
	DialSets func(addr string) (moves.Conn, error)
	// Placement tunes the balancing of sections. Zero fields take their defaults.
	Placement placement.Limits
	// MayHaveLostData says that nobody has declared the Set new. An empty Set then starts closed, unless it
	// is an added one to which the directory assigns no keys.
	MayHaveLostData bool
	// InitialAdmin names an administrator that is created without a token at bootstrap. If it is
	// empty, none is created.
	InitialAdmin string
	// BackupDir is the directory to which the node writes a backup every BackupEvery. BackupKeep
	// of those are kept, and as many triggered ones. An empty BackupDir disables scheduled backups.
	BackupDir   string
	BackupEvery time.Duration
	BackupKeep  int
	// BackupURL, if set, is an s3:// URL to which the backups are also uploaded.
	BackupURL string
	// StateFile limits the changes held in memory before they are written to disk. Zero fields take
	// their defaults.
	StateFile disk.Options
	// RequestIDs is how many of the applications' request IDs fit this store's memory. The smallest
	// value among a Set's stores applies to all. By default it follows StateFile.HardKeys.
	RequestIDs int
	// Bugs enables deliberate bugs, to check that the tests detect them.
	Bugs state.Bugs
	// atStep is a test hook. If set, it is called before each step of a migration that this node
	// coordinates.
	atStep func(step string)
}

func (c Config) withDefaults() Config {
	c.Sections = cmp.Or(c.Sections, DefaultSections)
	c.LeaseTTL = cmp.Or(c.LeaseTTL, lease.DefaultTTL)
	c.RequestIDs = cmp.Or(c.RequestIDs, c.StateFile.HardKeys*5/2, memory.RequestIDs(memory.DefaultMB))
	c.RaftTimeout = cmp.Or(c.RaftTimeout, DefaultRaftTimeoutFor(c.LeaseTTL))
	c.SnapshotThreshold = cmp.Or(c.SnapshotThreshold, DefaultSnapshotThreshold)
	c.TrailingLogs = cmp.Or(c.TrailingLogs, DefaultTrailingLogs)
	c.SnapshotInterval = cmp.Or(c.SnapshotInterval, DefaultSnapshotInterval)
	c.FreezeTimeout = cmp.Or(c.FreezeTimeout, sets.FreezeTimeoutDefault)
	c.PartKeys = cmp.Or(c.PartKeys, sets.PartKeysDefault)
	c.BackupEvery = cmp.Or(c.BackupEvery, DefaultBackupEvery)
	c.BackupKeep = cmp.Or(c.BackupKeep, DefaultBackupKeep)
	c.Logger = cmp.Or(c.Logger, zap.NewNop())
	if len(c.Spaces) == 0 {
		c.Spaces = terms.DefaultSpaces()
	}
	if c.Clock == nil {
		c.Clock = clock.Boottime()
	}
	return c
}

// ConfigError names a setting that cannot be used, and why.
type ConfigError struct{ Key, Reason string }

func (e *ConfigError) Error() string { return fmt.Sprintf("storesvr: %s: %s", e.Key, e.Reason) }

// addTo returns a function that appends a problem to the list if bad is true.
func addTo(problems *[]*ConfigError) func(bad bool, key, format string, a ...any) {
	return func(bad bool, key, format string, a ...any) {
		if bad {
			*problems = append(*problems, &ConfigError{Key: key, Reason: fmt.Sprintf(format, a...)})
		}
	}
}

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
	if problems := c.CheckPeers(); len(problems) > 0 {
		return &ConfigError{Key: "peers", Reason: problems[0].Reason}
	}
	return nil
}

// CheckPeers returns every problem with Peers as the initial members of this node's Set. Each
// problem names the setting to correct in a configuration file.
func (c *Config) CheckPeers() (problems []*ConfigError) {
	add := addTo(&problems)
	var ids []string
	for _, p := range c.Peers {
		add(p.ID == "" || p.RaftAddr == "", "peers", "each needs an id and a raft address")
		add(slices.Contains(ids, p.ID), "peers", "%q is listed twice", p.ID)
		add(p.ID == c.ID && p.RaftAddr != c.RaftAddr, "peers", "%q: this node's raft_advertise is %q", p.ID+"="+p.RaftAddr+"/"+p.RPCAddr, c.RaftAddr)
		ids = append(ids, p.ID)
	}
	add(!slices.Contains(ids, c.ID), "node", "%q is not among the peers (%s)", c.ID, strings.Join(ids, ", "))
	return problems
}

// CheckLimits checks that the section count, timeouts, migration chunk size and directory addresses
// are valid, and returns every problem. It does not replace zero values with defaults.
func (c *Config) CheckLimits() (problems []*ConfigError) {
	add := addTo(&problems)
	add(c.Sections < 1 || c.Sections > state.SectionsMax, "sections", "%d is outside [1, %d]", c.Sections, state.SectionsMax)
	add(c.LeaseTTL < lease.TTLMin, "lease_ttl", "%v is below the minimum of %v", c.LeaseTTL, lease.TTLMin)
	most := lease.RaftTimeoutMax(c.LeaseTTL)
	add(c.LeaseTTL >= lease.TTLMin && c.RaftTimeout > most, "raft_timeout",
		"%v is more than %v, a fifth of the lease_ttl of %v: a deposed leader may keep renewing leases for that long", c.RaftTimeout, most, c.LeaseTTL)
	add(c.FreezeTimeout < sets.FreezeTimeoutMin, "freeze_timeout", "%v is below the minimum of %v", c.FreezeTimeout, sets.FreezeTimeoutMin)
	add(c.PartKeys < sets.PartKeysMin || c.PartKeys > sets.PartKeysMax, "part_keys", "%d is outside [%d, %d]", c.PartKeys, sets.PartKeysMin, sets.PartKeysMax)
	for i, a := range c.Directory {
		add(a == "" || len(a) > raftnet.TextMax, "directory", "%q is not an address", a)
		add(a == c.RPCAddr, "directory", "%s is this node itself: leave this setting empty on the directory Set", a)
		add(slices.Contains(c.Directory[:i], a), "directory", "%s is listed twice", a)
	}
	return problems
}

func (c *Config) raftNode(changed *notify.Signal) raftnode.Config {
	return raftnode.Config{
		ID: c.ID, Cluster: c.Cluster, Set: c.Set,
		Peers: c.Peers, Bootstrap: c.Bootstrap, PeersAreAll: c.PeersAreAll, Timeout: c.RaftTimeout,
		SnapshotThreshold: c.SnapshotThreshold, TrailingLogs: c.TrailingLogs, SnapshotInterval: c.SnapshotInterval, RequestsMax: uint64(c.RequestIDs),
		Changed: changed, Logger: c.Logger, Bugs: c.Bugs,
	}
}

// OpenDisk opens a node's data directory. It rejects a directory that is damaged, is incomplete, or
// belongs to another cluster, Set or node. It never resets a directory.
func OpenDisk(dir string, cfg Config) (durable.Storage, error) {
	cfg = cfg.withDefaults()
	node := cfg.raftNode(nil)
	return durable.OpenDisk(dir, node.Identity(), cfg.Logger, cfg.StateFile)
}

// NewTransport listens for Raft peers on the given address. It advertises cfg.RaftAddr, or the
// listening address if that is empty.
func NewTransport(cfg Config, listen string) (*raftnet.Transport, error) {
	cfg = cfg.withDefaults()
	return raftnet.NewTransport(raftnet.TransportConfig{RaftAddr: cfg.RaftAddr, Resolve: cfg.Resolve, Certs: cfg.Certs, Logger: cfg.Logger}, listen)
}

func (c *Config) node(changed *notify.Signal) leader.Node {
	return leader.Node{
		Cluster: c.Cluster, Set: c.Set, Self: state.StoreNode{ID: c.ID, RaftAddr: c.RaftAddr, RPCAddr: c.RPCAddr, HTTPAddr: c.HTTPAddr}, LeaseTTL: c.LeaseTTL,
		Events: leader.NewEvents(c.Set, c.Logger), Changed: changed, Logger: c.Logger, Bugs: c.Bugs,
	}
}
