package config

import (
	"errors"
	"time"

	"github.com/spf13/pflag"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/lease"
	"github.com/seqsvr/seqsvr/internal/memory"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr"
	"github.com/seqsvr/seqsvr/storesvr/backup/bucket"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// StoreSvr is the configuration of a storesvr.
type StoreSvr struct {
	Cluster, Set, Node, ClusterID      string
	Data                               string
	RPCListen, RPCAdvertise            string
	RaftListen, RaftAdvertise          string
	HTTPListen, HTTPAdvertise          string
	Peers, Directory                   []string
	Bootstrap                          bool
	Sections                           uint32
	Spaces                             []string
	LeaseTTL, RaftTimeout, StopTimeout time.Duration
	FreezeTimeout                      time.Duration
	PartKeys                           int
	SnapshotThreshold, TrailingLogs    uint64
	BackupDir, BackupURL               string
	BackupEvery                        time.Duration
	BackupKeep                         int
	StoreMemoryMB                      int
	MaxMessageBytes                    int
	Pprof                              bool
	HTTPAllowedHosts                   []string
	TestLogDelay                       string
	Security                           Security
	Log                                Log
	// InitialAdmin is a user to create at bootstrap; empty for none.
	InitialAdmin string
	// PeerList and SpaceList are the parsed forms of Peers and Spaces.
	PeerList  []Peer
	SpaceList []terms.Space
}

const (
	// raftTimeoutMin is low enough to be used with the shortest allowed lease_ttl.
	raftTimeoutMin = 20 * time.Millisecond
	// trailingLogsMin is the fewest Raft log entries to keep after a snapshot. It is twice the
	// number that a leader can have in flight to a follower.
	trailingLogsMin = 512
	backupEveryMin  = time.Second
)

// Declare registers the settings as flags.
func (c *StoreSvr) Declare(fs *pflag.FlagSet) {
	fs.StringVar(&c.Cluster, "cluster", DefaultCluster, "name of the cluster")
	fs.StringVar(&c.Set, "set", DefaultSet, "name of the Set that this node belongs to")
	fs.StringVar(&c.Node, "node", "", "name of this node, unique in its Set")
	fs.StringVar(&c.ClusterID, "cluster-id", "", "cluster ID to use at a bootstrap after create, and in a recovery without any backup (default: a random one)")
	fs.StringVar(&c.Data, "data", "", "directory of this node's state")
	for _, e := range c.endpoints() {
		e.declare(fs)
	}
	fs.StringSliceVar(&c.Peers, "peers", nil, "initial members of the Set, including this node, each ID=RAFT_ADDR/RPC_ADDR[/HTTP_ADDR]")
	fs.BoolVar(&c.Bootstrap, "bootstrap", false, "bootstrap the Set with these peers if all their data directories are empty, closed unless storesvr create was run; "+
		"must be the same on all of them")
	fs.StringSliceVar(&c.Directory, "directory", nil, "RPC addresses of the directory Set's StoreSvrs; empty if this is the directory Set")
	fs.DurationVar(&c.FreezeTimeout, "freeze-timeout", sets.FreezeTimeoutDefault, "how long a migration chunk may stay frozen before this Set serves it again")
	fs.IntVar(&c.PartKeys, "part-keys", sets.PartKeysDefault, "approximate number of keys per migration chunk")
	fs.Uint32Var(&c.Sections, "sections", storesvr.DefaultSections, "number of sections, fixed at bootstrap")
	fs.StringSliceVar(&c.Spaces, "spaces", terms.SpaceTexts(terms.DefaultSpaceTexts()), terms.SpacesHelp)
	fs.DurationVar(&c.LeaseTTL, "lease-ttl", lease.DefaultTTL, "how long an AllocSvr may serve without hearing from the leader")
	fs.DurationVar(&c.RaftTimeout, "raft-timeout", storesvr.DefaultRaftTimeout, "Raft election timeout; at most a fifth of lease_ttl, which also caps the default")
	fs.DurationVar(&c.StopTimeout, "stop-timeout", 10*time.Second, "how long a shutdown may go on without progress")
	fs.Uint64Var(&c.SnapshotThreshold, "snapshot-threshold", storesvr.DefaultSnapshotThreshold, "log entries between snapshots; at least one per 256 keys")
	fs.Uint64Var(&c.TrailingLogs, "trailing-logs", storesvr.DefaultTrailingLogs, "log entries kept after a snapshot, for followers that lag; fewer if they are large")
	fs.IntVar(&c.StoreMemoryMB, "store-memory-mb", 0, "memory budget of the store in MB, from 200 to 16384, without the page cache; 0 for a third of the machine's or container's memory, or less beside a large arena, but at least 400")
	fs.StringVar(&c.BackupDir, "backup-dir", "", "directory for scheduled backups, preferably on another disk; empty for none")
	fs.StringVar(&c.BackupURL, "backup-url", "", "also upload the backups in backup_dir to s3://BUCKET/FOLDER[?endpoint=URL&region=NAME], with the usual AWS credentials; empty for none")
	fs.DurationVar(&c.BackupEvery, "backup-every", storesvr.DefaultBackupEvery, "how often a backup is made")
	fs.IntVar(&c.BackupKeep, "backup-keep", storesvr.DefaultBackupKeep, "how many of this node's scheduled backups are kept, and how many triggered ones")
	declareMaxMessageBytes(fs, &c.MaxMessageBytes)
	declareAllowedHosts(fs, &c.HTTPAllowedHosts)
	fs.BoolVar(&c.Pprof, "pprof", false, "serve /debug/pprof on the HTTP port")
	fs.StringVar(&c.TestLogDelay, "test-log-delay", "", "for tests of slow disks only, never in production: each write to the Raft log takes longer by the duration in this file, e.g. 2s")
	fs.StringVar(&c.InitialAdmin, "initial-admin", "", "administrator to create at bootstrap, who logs in with a client certificate")
	c.Security.declare(fs)
	c.Log.declare(fs)
}

func (c *StoreSvr) endpoints() []endpoint {
	return []endpoint{
		{flag: "rpc", def: "127.0.0.1:7110", what: "HOST:PORT for AllocSvrs and administration",
			listen: &c.RPCListen, advertise: &c.RPCAdvertise, fixedPort: true},
		{flag: "raft", def: "127.0.0.1:7120", what: "HOST:PORT for the other StoreSvrs of the Set",
			listen: &c.RaftListen, advertise: &c.RaftAdvertise, fixedPort: true},
		{flag: "http", what: "HOST:PORT for metrics and health checks; empty for none",
			listen: &c.HTTPListen, advertise: &c.HTTPAdvertise, optional: true},
	}
}

// Check validates the settings and fills in derived values.
func (c *StoreSvr) Check(k *Keys) error {
	var problems []error
	add := func(errs ...error) { problems = append(problems, errs...) }
	add(k.wrap("cluster", name(c.Cluster)))
	add(checkAllowedHosts(k, c.HTTPAllowedHosts)...)
	add(k.wrap("set", name(c.Set)))
	add(k.wrap("node", name(c.Node)))
	if c.Data == "" {
		add(k.Problem("data", "must be given: name the data directory with --data, or in the configuration file"))
	}
	warnIfVolatile(k, "data", c.Data, "a reboot erases this store's counters")
	for _, e := range c.endpoints() {
		add(e.check(k)...)
	}
	add(c.checkLimits(k)...)
	add(atLeast(k, "stop-timeout", c.StopTimeout, stopTimeoutMin))
	add(checkMaxMessageBytes(k, c.MaxMessageBytes))
	add(atLeast(k, "backup-every", c.BackupEvery, backupEveryMin))
	if _, err := bucket.Parse(c.BackupURL); c.BackupURL != "" && err != nil {
		add(k.Problem("backup-url", "%v", err))
	} else if c.BackupURL != "" && c.BackupDir == "" {
		add(k.Problem("backup-url", "needs backup_dir, from which the backups are uploaded"))
	}
	add(atLeastOne(k, "backup-keep", c.BackupKeep))
	if c.StoreMemoryMB == 0 {
		c.StoreMemoryMB = defaultStoreMemory(k, 0)
	}
	if mb := c.StoreMemoryMB; mb < memory.MinMB || mb > memory.MaxMB {
		add(k.Problem("store-memory-mb", "%d is outside [%d, %d]", mb, memory.MinMB, memory.MaxMB))
	}
	add(atLeastOne(k, "snapshot-threshold", c.SnapshotThreshold))
	if c.TrailingLogs < trailingLogsMin {
		add(k.Problem("trailing-logs", "must be at least %d: a follower whose acknowledgments were lost needs that many entries to resynchronize with the leader", trailingLogsMin))
	}
	var err error
	c.SpaceList, err = terms.ParseSpaces(c.Spaces)
	add(k.wrap("spaces", err))
	add(c.checkPeers(k)...)
	add(c.Security.check(k, c.Node, c.endpoints())...)
	add(c.checkInitialAdmin(k))
	add(c.Log.check(k)...)
	return errors.Join(problems...)
}

// checkLimits checks that the numeric settings are in range. It also lowers the default
// raft_timeout if that is too long for lease_ttl.
func (c *StoreSvr) checkLimits(k *Keys) (problems []error) {
	if k.given("raft-timeout") {
		problems = append(problems, atLeast(k, "raft-timeout", c.RaftTimeout, raftTimeoutMin))
	} else {
		c.RaftTimeout = storesvr.DefaultRaftTimeoutFor(c.LeaseTTL)
	}
	limits := storesvr.Config{
		Sections: c.Sections, LeaseTTL: c.LeaseTTL, RaftTimeout: c.RaftTimeout,
		FreezeTimeout: c.FreezeTimeout, PartKeys: c.PartKeys, RPCAddr: c.RPCAdvertise,
	}
	for _, a := range c.Directory {
		if err := advertised(a); err != nil {
			problems = append(problems, k.Problem("directory", "%v", err))
		} else {
			limits.Directory = append(limits.Directory, a)
		}
	}
	return append(problems, storeProblems(k, limits.CheckLimits())...)
}

// storeProblems adds to each of the store's errors the place where its setting was given.
func storeProblems(k *Keys, errs []*storesvr.ConfigError) (problems []error) {
	for _, p := range errs {
		problems = append(problems, k.Problem(flagOf(p.Key), "%s", p.Reason))
	}
	return problems
}

func (c *StoreSvr) checkPeers(k *Keys) (problems []error) {
	if len(c.Peers) == 0 {
		if c.Bootstrap {
			problems = append(problems, k.Problem("peers", "bootstrap needs them: list the initial members, including this node"))
		}
		return problems
	}
	used := map[string]string{}
	members := storesvr.Config{ID: c.Node, RaftAddr: c.RaftAdvertise}
	for _, text := range c.Peers {
		p, err := parsePeer(text)
		if err != nil {
			problems = append(problems, k.Problem("peers", "%v", err))
			continue
		}
		for _, v := range []string{p.RaftAddr, p.RPCAddr} {
			if other, ok := used[v]; ok {
				problems = append(problems, k.Problem("peers", "%q: address %s is also used by %q", text, v, other))
			}
			used[v] = text
		}
		c.PeerList = append(c.PeerList, p)
		members.Peers = append(members.Peers, state.StoreNode{ID: p.ID, RaftAddr: p.RaftAddr, RPCAddr: p.RPCAddr})
		if p.ID == c.Node && p.RPCAddr != c.RPCAdvertise {
			problems = append(problems, k.Problem("peers", "%q: this node's rpc_advertise is %q", text, c.RPCAdvertise))
		}
	}
	if len(members.Peers) == len(c.Peers) { // Check the peer list only if every entry was parsed.
		problems = append(problems, storeProblems(k, members.CheckPeers())...)
	}
	if n := len(c.Peers); n == 2 {
		k.warn("peers", "2 nodes have no fault tolerance, because the cluster stops when either fails: use 3")
	} else if n%2 == 0 {
		k.warn("peers", "%d nodes tolerate no more failures than %d: use an odd number", n, n-1)
	}
	return problems
}

func (c *StoreSvr) checkInitialAdmin(k *Keys) error {
	if c.InitialAdmin == "" {
		return nil
	}
	if !c.Security.secure() {
		return k.Problem("initial-admin", "requires TLS, because that user logs in with a certificate")
	}
	_, err := (access.Users{}).Add(access.User{Name: c.InitialAdmin, Role: access.Admin}, "unused")
	return k.wrap("initial-admin", err)
}
