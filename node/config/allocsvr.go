package config

import (
	"errors"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/pflag"

	"github.com/seqsvr/seqsvr/allocsvr"
	"github.com/seqsvr/seqsvr/allocsvr/dispatch"
	"github.com/seqsvr/seqsvr/allocsvr/traffic"
	"github.com/seqsvr/seqsvr/internal/rediskey"
)

// arenaMinMB is the size of the smallest arena that can hold keys.
const arenaMinMB = 2

// AllocSvr is the configuration of an allocsvr.
type AllocSvr struct {
	Cluster, Node               string
	RPCListen, RPCAdvertise     string
	AdminListen, AdminAdvertise string
	RedisListen, RedisAdvertise string
	HTTPListen, HTTPAdvertise   string
	RedisPassword               string
	Stores                      []string
	Arena                       string
	ArenaMaxMB                  int
	ArenaHighWater              int
	ArenaHugePages              bool
	IdleAfter                   time.Duration
	Data                        string
	MaxN                        uint32
	MaxBatchKeys, MaxInFlight   int
	MaxKeysInFlight             int
	MaxWatchedKeys              int
	SlowThreshold               time.Duration
	StopLinger, StopTimeout     time.Duration
	MaxMessageBytes             int
	Pprof                       bool
	HTTPAllowedHosts            []string
	Steps                       Steps
	Requests                    Requests
	Security                    Security
	Log                         Log
	// RedisDatabases is the setting redis_databases, parsed.
	RedisDatabases map[int][]string
	redisDatabases []string
	// RedisClusterOnly is set if that setting is rediskey.ClusterOnly.
	RedisClusterOnly bool

	RedisIgnoreLifetimes bool
	// SpaceSettings is the setting space_settings, parsed.
	SpaceSettings     map[string]allocsvr.SpaceConfig
	spaceSettingTexts []string
	// AdminOnRPC is the parsed admin_on_rpc setting. It is nil if the setting is "auto".
	AdminOnRPC *bool
	adminOnRPC string
	pool       pool
}

// Declare registers the settings as flags.
func (c *AllocSvr) Declare(fs *pflag.FlagSet) {
	fs.StringVar(&c.Cluster, "cluster", DefaultCluster, "name of the cluster")
	fs.StringVar(&c.Node, "node", "", "name of this node, unique in the cluster (default in a pool: the machine's host name, up to its first dot)")
	c.pool.declare(fs)
	for _, e := range c.endpoints() {
		e.declare(fs)
	}
	fs.StringVar(&c.adminOnRPC, "admin-on-rpc", "auto", "serve admin RPCs on the client port too: true, false, or auto (if the node listens on loopback only; otherwise only relayed, for users who have logged in)")
	fs.Lookup("admin-on-rpc").NoOptDefVal = "true"
	fs.StringVar(&c.RedisPassword, "redis-password", "", "password that Redis clients must give; empty for none")
	Secret(fs, "redis-password")
	fs.StringSliceVar(&c.redisDatabases, "redis-databases", nil, rediskey.SettingHelp+`; "cluster" on an added node: serve only the stored mapping`)
	fs.BoolVar(&c.RedisIgnoreLifetimes, "redis-ignore-lifetimes", false, rediskey.LifetimesHelp)
	fs.StringSliceVar(&c.Stores, "stores", nil, "RPC addresses of the Set's StoreSvrs")
	fs.StringVar(&c.Arena, "arena", "", "arena file, on a memory file system (default: in /dev/shm, named after the cluster and node)")
	fs.IntVar(&c.ArenaMaxMB, "arena-max-mb", 0, "arena limit in MB, further limited by its file system; 0 for 1024, or half of the cgroup's memory limit if that is less")
	fs.IntVar(&c.ArenaHighWater, "arena-high-water", allocsvr.DefaultArenaHighWater, "arena usage in percent above which the least recently used keys are evicted; 0 disables this, and a full arena refuses new keys")
	fs.BoolVar(&c.ArenaHugePages, "arena-huge-pages", false, "use 2 MB huge pages for the arena: faster with millions of keys, but a call may wait while the kernel allocates one")
	fs.DurationVar(&c.IdleAfter, "idle-after", allocsvr.DefaultIdleAfter, "evict keys that have been idle for this long, unless their space is resident; 0 for never")
	fs.StringVar(&c.Data, "data", "", "directory for the cached routes and user list; empty for none")
	c.Steps.Declare(fs)
	c.Requests.declare(fs)
	fs.StringSliceVar(&c.spaceSettingTexts, "space-settings", nil, "per-space settings, each NAME:KEY=VALUE[:KEY=VALUE…]: overrides of step_…, request_window and request_entries_max, and resident=true or false, which says whether idle keys stay in memory, unwritten (default: true for uids, false for names)")
	fs.Uint32Var(&c.MaxN, "max-n", allocsvr.DefaultMaxN, "maximum numbers per key in one request")
	fs.IntVar(&c.MaxBatchKeys, "max-batch-keys", allocsvr.DefaultMaxBatchKeys, "maximum keys in one request; HTTP limits the size of the body instead")
	fs.IntVar(&c.MaxInFlight, "max-in-flight", allocsvr.DefaultMaxInFlight, "maximum waiting requests; a request with many keys counts as several")
	fs.IntVar(&c.MaxKeysInFlight, "max-keys-in-flight", dispatch.DefaultMaxKeysInFlight, "keys of large or waiting requests at which more are refused as busy")
	fs.IntVar(&c.MaxWatchedKeys, "max-watched-keys", allocsvr.DefaultMaxWatchedKeys, "maximum watched keys across all subscriptions")
	fs.DurationVar(&c.SlowThreshold, "slow-threshold", traffic.DefaultSlowThreshold, "log the requests, and the pauses of the process, that take at least this long; 0 for none")
	fs.DurationVar(&c.StopLinger, "stop-linger", allocsvr.DefaultStopLinger, "how long a stopping node keeps redirecting callers")
	fs.DurationVar(&c.StopTimeout, "stop-timeout", allocsvr.DefaultStopTimeout, "how long a shutdown may go on without releasing a section")
	declareMaxMessageBytes(fs, &c.MaxMessageBytes)
	declareAllowedHosts(fs, &c.HTTPAllowedHosts)
	fs.BoolVar(&c.Pprof, "pprof", false, "serve /debug/pprof on the HTTP port")
	c.Security.declare(fs)
	c.Log.declare(fs)
}

func (c *AllocSvr) endpoints() []endpoint {
	return []endpoint{
		{flag: "rpc", def: "127.0.0.1:7100", what: "HOST:PORT for clients",
			listen: &c.RPCListen, advertise: &c.RPCAdvertise},
		{flag: "admin", what: "HOST:PORT for administration and other nodes; empty for a random port on rpc_listen's host, which callers discover",
			listen: &c.AdminListen, advertise: &c.AdminAdvertise, optional: true},
		{flag: "redis", what: "HOST:PORT for clients that speak the Redis protocol; empty for none",
			listen: &c.RedisListen, advertise: &c.RedisAdvertise, optional: true},
		{flag: "http", what: "HOST:PORT for the HTTP API, console, metrics and health checks; empty for none",
			listen: &c.HTTPListen, advertise: &c.HTTPAdvertise, optional: true},
	}
}

// Check validates the settings and fills in derived values.
func (c *AllocSvr) Check(k *Keys) error {
	var problems []error
	add := func(errs ...error) { problems = append(problems, errs...) }
	add(k.wrap("cluster", name(c.Cluster)))
	add(checkAllowedHosts(k, c.HTTPAllowedHosts)...)
	add(c.joinPool(k))
	for _, e := range c.endpoints() {
		add(e.check(k)...)
	}
	if on, err := strconv.ParseBool(c.adminOnRPC); err == nil {
		c.AdminOnRPC = &on
	} else if c.adminOnRPC != "auto" && c.adminOnRPC != "" {
		add(k.Problem("admin-on-rpc", "%q: want true, false or auto", c.adminOnRPC))
	}
	var err error
	c.RedisClusterOnly = slices.Equal(c.redisDatabases, []string{rediskey.ClusterOnly})
	if c.RedisDatabases, err = rediskey.ParseDatabases(c.redisDatabases); err != nil && !c.RedisClusterOnly {
		add(k.Problem("redis-databases", "%v", err))
	}
	if len(c.Stores) == 0 {
		add(k.Problem("stores", "at least one is needed: the RPC addresses of the Set's StoreSvrs"))
	}
	seen := map[string]bool{}
	for _, s := range c.Stores {
		if err := advertised(s); err != nil {
			add(k.Problem("stores", "%v", err))
		} else if seen[s] {
			add(k.Problem("stores", "%q is listed twice", s))
		}
		seen[s] = true
	}
	if c.ArenaMaxMB != 0 && c.ArenaMaxMB < arenaMinMB {
		add(k.Problem("arena-max-mb", "%d: must be at least %d: an arena holds a section table and grows in steps of 1 MB", c.ArenaMaxMB, arenaMinMB))
	}
	add(k.wrap("arena-high-water", allocsvr.CheckArenaHighWater(c.ArenaHighWater)))
	if c.IdleAfter != 0 {
		add(atLeast(k, "idle-after", c.IdleAfter, time.Second))
	}
	add(c.Steps.Check(func(key, format string, a ...any) error { return k.Problem(flagOf(key), format, a...) })...)
	add(c.Requests.check(func(key, format string, a ...any) error { return k.Problem(flagOf(key), format, a...) })...)
	c.SpaceSettings, err = c.parseSpaceSettings()
	add(k.wrap("space-settings", err))
	add(k.wrap("max-n", allocsvr.CheckMaxN(c.MaxN)))
	add(atLeastOne(k, "max-batch-keys", c.MaxBatchKeys))
	add(atLeastOne(k, "max-in-flight", c.MaxInFlight))
	add(atLeastOne(k, "max-keys-in-flight", c.MaxKeysInFlight))
	add(atLeastOne(k, "max-watched-keys", c.MaxWatchedKeys))
	if c.SlowThreshold != 0 {
		add(atLeast(k, "slow-threshold", c.SlowThreshold, time.Millisecond))
	}
	if c.StopLinger < 0 {
		add(k.Problem("stop-linger", "%v is negative", c.StopLinger))
	}
	add(atLeast(k, "stop-timeout", c.StopTimeout, stopTimeoutMin))
	add(checkMaxMessageBytes(k, c.MaxMessageBytes))
	add(c.Security.check(k, c.Node, c.endpoints())...)
	add(c.Log.check(k)...)
	return errors.Join(problems...)
}
