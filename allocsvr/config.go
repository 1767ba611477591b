package allocsvr

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/allocsvr/arena/region"
	"github.com/seqsvr/seqsvr/allocsvr/requestid"
	"github.com/seqsvr/seqsvr/allocsvr/sections"
	"github.com/seqsvr/seqsvr/allocsvr/storelink"
	"github.com/seqsvr/seqsvr/internal/certs"
	"github.com/seqsvr/seqsvr/internal/clock"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// Bugs disables individual safety rules. It must be set only in tests.
type Bugs = sections.Bugs

// These types connect an AllocSvr to the stores; see package storelink.
type (
	StoreConn     = storelink.StoreConn
	SessionStream = storelink.SessionStream
	DialStore     = storelink.DialStore
)

// These types connect an AllocSvr to other AllocSvrs; see package requestid.
type (
	PeerConn = requestid.PeerConn
	DialPeer = requestid.DialPeer
)

// Config configures a Server. A limit left at zero takes its default.
type Config struct {
	// Node is this AllocSvr's name, which must be unique in the cluster. Cluster is the cluster's
	// name.
	Node, Cluster string
	// Addr, RedisAddr and HTTPAddr are the addresses that this node advertises. Addr is required.
	Addr, RedisAddr, HTTPAddr string
	// Stores are RPC addresses of the Set's StoreSvrs, at least one.
	Stores []string
	Dial   DialStore
	// DialPeer connects to the next owner of a section during a handover. If it is nil, request IDs
	// are not transferred.
	DialPeer DialPeer

	// Certificate is monitored for expiry; nil without TLS.
	Certificate *certs.Own
	// ArenaPath, ArenaMaxBytes, Region and BootID are passed to arena.Options.
	ArenaPath     string
	ArenaMaxBytes int64
	// ArenaHugePages is passed to arena.Options.
	ArenaHugePages bool
	Region         region.Region
	BootID         string
	// Resumption is the result of Resume, if the caller has called that. Start takes ownership of it,
	// even if it fails.
	Resumption *Resumption
	// Restart schedules an in-place restart with a new binary, or fails if that binary is invalid.
	// It returns true if the new binary cannot reuse this process's shared memory. Leave it nil if
	// other components run in the same process.
	Restart func(context.Context) (releases bool, err error)
	// DataDir is the directory of the route and user caches. If it is empty, nothing is cached.
	DataDir string

	// Steps sets how many numbers are reserved at a time for an integer key (default DefaultStep).
	// NameSteps does so for a string key, and defaults to Steps. If neither is set, the amount for
	// a string key adapts to its request rate.
	Steps, NameSteps sections.Steps
	// Spaces holds per-space overrides, keyed by space name.
	Spaces map[string]SpaceConfig
	// IdleAfter is how long a key must be unused before it is evicted. Eviction happens within 1.5
	// times this duration. A negative value disables idle eviction.
	IdleAfter time.Duration
	// ArenaHighWater is the arena usage, in percent, at which the least recently used keys are
	// evicted. Eviction stops 10 percentage points below it. A negative value disables this
	// eviction, and a full arena then rejects new keys.
	ArenaHighWater int
	// Window is how long request IDs stay in the deduplication cache. WindowEntriesMax limits the
	// cache's entries across all spaces. See requestid.Options for the defaults.
	Window           time.Duration
	WindowEntriesMax int
	// MaxN is the maximum count that one request may allocate for one key. It cannot exceed 2^31
	// − 1.
	MaxN uint32
	// MaxBatchKeys is the maximum number of keys in one request.
	MaxBatchKeys int
	// MaxInFlight limits the number of waiting requests. A request with many keys counts as
	// several.
	MaxInFlight int
	// MaxWatchedKeys limits the total number of keys across all subscriptions.
	MaxWatchedKeys int
	// MaxWait is the longest timeout of a request, and that of one without a deadline.
	MaxWait time.Duration
	// StopTimeout limits how long Stop may go on without releasing a section. StopLinger is how
	// long Stop keeps redirecting callers after the last one.
	StopLinger, StopTimeout time.Duration

	Clock  clock.Clock
	Logger *zap.Logger
	// Jitter randomizes backoff delays. If it is nil, they vary by ±25%.
	Jitter  func(time.Duration) time.Duration
	Version string

	// RedisDatabasesText is reported to the leader, so that the cluster can store what it lacks.
	RedisDatabasesText string

	// Bugs is for fault-injection tests. Leave it zero.
	Bugs Bugs
}

// SpaceConfig overrides settings for one space. A zero field keeps the node-wide setting.
type SpaceConfig struct {
	Steps sections.Steps
	// Window is how long this space's request IDs stay in the deduplication cache. WindowEntriesMax
	// limits their number, within Config.WindowEntriesMax.
	Window           time.Duration
	WindowEntriesMax int
	// Resident keeps the space's keys in memory until that runs short, and writes a key only when its
	// step runs out. After a machine loss, a gap then contains the numbers that the key has issued since
	// that write. If it is nil, spaces of uids are resident, and spaces of names are not.
	Resident *bool
}

// Default values for Config.
const (
	DefaultStep           terms.Seq = 10_000
	DefaultIdleAfter                = time.Hour
	DefaultArenaHighWater           = 90
	DefaultMaxN                     = 1_000_000
	DefaultMaxBatchKeys             = 10_000
	DefaultMaxInFlight              = 16_384
	DefaultMaxWatchedKeys           = 1 << 20
	DefaultMaxWait                  = 5 * time.Second
	DefaultStopLinger               = 200 * time.Millisecond
	DefaultStopTimeout              = 25 * time.Second
)

// maxNMax is the largest count that a deduplication cache record can store.
const maxNMax = 1<<31 - 1

// CheckMaxN returns an error unless n is a valid, nonzero value for Config.MaxN.
func CheckMaxN(n uint32) error {
	if n < 1 || n > maxNMax {
		return fmt.Errorf("%d is outside [1, %d]", n, maxNMax)
	}
	return nil
}

// CheckArenaHighWater returns an error unless percent is a valid percentage of the arena.
func CheckArenaHighWater(percent int) error {
	if percent < 0 || percent > 100 {
		return fmt.Errorf("%d is outside [0, 100]", percent)
	}
	return nil
}

func (c *Config) setDefaults() error {
	var errs []error
	need := func(ok bool, field string) {
		if !ok {
			errs = append(errs, fmt.Errorf("%s is not set", field))
		}
	}
	need(c.Node != "", "Node")
	need(c.Cluster != "", "Cluster")
	need(c.Addr != "", "Addr")
	need(len(c.Stores) > 0, "Stores")
	need(c.Dial != nil, "Dial")
	if c.Steps == (sections.Steps{}) {
		c.Steps = sections.Fixed(DefaultStep)
		c.NameSteps = cmp.Or(c.NameSteps, sections.Adaptive())
	}
	c.NameSteps = cmp.Or(c.NameSteps, c.Steps)
	c.MaxN = cmp.Or(c.MaxN, DefaultMaxN)
	c.IdleAfter = cmp.Or(c.IdleAfter, DefaultIdleAfter)
	c.ArenaHighWater = cmp.Or(c.ArenaHighWater, DefaultArenaHighWater)
	c.MaxBatchKeys = cmp.Or(c.MaxBatchKeys, DefaultMaxBatchKeys)
	c.MaxInFlight = cmp.Or(c.MaxInFlight, DefaultMaxInFlight)
	c.MaxWatchedKeys = cmp.Or(c.MaxWatchedKeys, DefaultMaxWatchedKeys)
	c.MaxWait = cmp.Or(c.MaxWait, DefaultMaxWait)
	c.StopLinger = cmp.Or(c.StopLinger, DefaultStopLinger)
	c.StopTimeout = cmp.Or(c.StopTimeout, DefaultStopTimeout)
	if err := c.Steps.Check(); err != nil {
		errs = append(errs, fmt.Errorf("field Steps: %w", err))
	}
	if err := c.NameSteps.Check(); err != nil {
		errs = append(errs, fmt.Errorf("field NameSteps: %w", err))
	}
	for name, sp := range c.Spaces {
		if sp.Steps == (sections.Steps{}) {
			continue
		}
		if err := sp.Steps.Check(); err != nil {
			errs = append(errs, fmt.Errorf("field Steps of space %s: %w", name, err))
		}
	}
	if err := CheckArenaHighWater(max(c.ArenaHighWater, 0)); err != nil { // A negative value disables eviction.
		errs = append(errs, fmt.Errorf("field ArenaHighWater: %w", err))
	}
	if err := CheckMaxN(c.MaxN); err != nil {
		errs = append(errs, fmt.Errorf("field MaxN: %w", err))
	}
	if c.Clock == nil {
		c.Clock = clock.Boottime()
	}
	c.Logger = cmp.Or(c.Logger, zap.NewNop())
	if c.Jitter == nil {
		c.Jitter = func(d time.Duration) time.Duration {
			return d + time.Duration((rand.Float64()-0.5)/2*float64(d))
		}
	}
	if len(errs) > 0 {
		return fmt.Errorf("allocsvr configuration: %w", errors.Join(errs...))
	}
	return nil
}

func (c *Config) stepsOf(space terms.Space) sections.Steps {
	if own := c.Spaces[space.Name].Steps; own != (sections.Steps{}) {
		return own
	}
	if space.Kind == terms.KindName {
		return c.NameSteps
	}
	return c.Steps
}

func (c *Config) isResident(space terms.Space) bool {
	if own := c.Spaces[space.Name].Resident; own != nil {
		return *own
	}
	return space.Kind == terms.KindUID
}

func (c *Config) windowsOf(spaces []terms.Space) map[terms.SpaceID]requestid.SpaceOptions {
	windows := map[terms.SpaceID]requestid.SpaceOptions{}
	for _, sp := range spaces {
		if own, ok := c.Spaces[sp.Name]; ok {
			windows[sp.ID] = requestid.SpaceOptions{Window: own.Window, EntriesMax: own.WindowEntriesMax}
		}
	}
	return windows
}

func (c *Config) checkSpaces(spaces []terms.Space) error {
	var known []string
	for _, sp := range spaces {
		known = append(known, sp.Name)
	}
	for name := range c.Spaces {
		if !slices.Contains(known, name) {
			return fmt.Errorf("the configuration of allocsvr %s names space %q, but the cluster has %v: correct space_settings", c.Node, name, known)
		}
	}
	return nil
}
