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

// Bugs switches single rules off. Never set outside tests.
type Bugs = sections.Bugs

// How the StoreSvr group is reached; see package session.
type (
	StoreConn     = storelink.StoreConn
	SessionStream = storelink.SessionStream
	DialStore     = storelink.DialStore
)

// How other AllocSvrs are reached; see package requestid.
type (
	PeerConn = requestid.PeerConn
	DialPeer = requestid.DialPeer
)

// Config of a Server. The zero value of a limit means its default.
type Config struct {
	// Node is this AllocSvr's name, unique in the cluster; Cluster is the cluster's.
	Node, Cluster string
	// Addr, RedisAddr and HTTPAddr are how others reach it. Addr is required.
	Addr, RedisAddr, HTTPAddr string
	// Stores are RPC addresses of the Set's StoreSvrs, at least one.
	Stores []string
	Dial   DialStore
	// DialPeer reaches the next owners of sections that are moved away; nil: they
	// get no request ids.
	DialPeer DialPeer

	// Certificate is monitored for expiry; nil without TLS.
	Certificate *certs.Own
	// ArenaPath, ArenaMaxBytes, Region and BootID: see arena.Options.
	ArenaPath     string
	ArenaMaxBytes int64
	// ArenaHugePages: see arena.Options.
	ArenaHugePages bool
	Region         region.Region
	BootID         string
	// Restart has this process followed by a new one of its program, soon after it returns. An error:
	// that is not fit. handsBack: it cannot go on from the arena. nil: this process is not a node's own.
	Restart func(context.Context) (handsBack bool, err error)
	// DataDir keeps the route cache; "" keeps none.
	DataDir string

	// Steps is how many numbers raises ask for, NameSteps that of names. Default: DefaultStep
	// for uids, adaptive for names; if only Steps is set it holds for both.
	Steps, NameSteps sections.Steps
	// Spaces has what differs for single spaces, by their names.
	Spaces map[string]SpaceConfig
	// IdleAfter: a key that was not used for that long is handed back, some time
	// before half of it more has passed; negative: never.
	IdleAfter time.Duration
	// ArenaHighWater, in percent of the arena: from there on the keys that were used
	// the longest ago are handed back, until a tenth of the arena is free below it.
	// Negative: never; then a full arena refuses new keys.
	ArenaHighWater int
	// Window is how long request ids are remembered; WindowEntriesMax bounds how many
	// are, of all spaces. See requestid.Options for the defaults.
	Window           time.Duration
	WindowEntriesMax int
	// MaxN is the most numbers of one key in one request; at most 2^31 − 1.
	MaxN uint32
	// MaxBatchKeys is the most keys in one request.
	MaxBatchKeys int
	// MaxInFlight is the most requests that wait at once. One for many keys counts for several.
	MaxInFlight int
	// MaxWatchedKeys is the most keys of all subscriptions together.
	MaxWatchedKeys int
	// MaxWait bounds a request that brings no deadline of its own.
	MaxWait time.Duration
	// StopLinger is how long Stop goes on telling callers where to go after
	// everything was handed back. StopTimeout bounds the handing back.
	StopLinger, StopTimeout time.Duration

	Clock  clock.Clock
	Logger *zap.Logger
	// Jitter spreads back-offs; nil is ±25 %.
	Jitter  func(time.Duration) time.Duration
	Version string

	// Bugs is for fault-injection tests. Leave it zero.
	Bugs Bugs
}

// SpaceConfig is what differs for one space. The zero value of a field: nothing.
type SpaceConfig struct {
	Steps sections.Steps
	// Window is how long request ids of its keys are remembered; WindowEntriesMax
	// bounds how many of them are, within Config.WindowEntriesMax.
	Window           time.Duration
	WindowEntriesMax int
}

// The defaults of Config.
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

// maxNMax is what a record of a request id can tell.
const maxNMax = 1<<31 - 1

// CheckMaxN returns an error unless n is a valid Config.MaxN once the default is applied.
func CheckMaxN(n uint32) error {
	if n < 1 || n > maxNMax {
		return fmt.Errorf("%d is outside [1, %d]", n, maxNMax)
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
	if c.ArenaHighWater > 100 {
		errs = append(errs, fmt.Errorf("an ArenaHighWater of %d %% is above 100", c.ArenaHighWater))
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

// windowsOf is what differs for the windows of single spaces.
func (c *Config) windowsOf(spaces []terms.Space) map[terms.SpaceID]requestid.SpaceOptions {
	windows := map[terms.SpaceID]requestid.SpaceOptions{}
	for _, sp := range spaces {
		if own, ok := c.Spaces[sp.Name]; ok {
			windows[sp.ID] = requestid.SpaceOptions{Window: own.Window, EntriesMax: own.WindowEntriesMax}
		}
	}
	return windows
}

// knowsSpaces refuses what is configured of spaces that the cluster does not have.
func (c *Config) knowsSpaces(spaces []terms.Space) error {
	var known []string
	for _, sp := range spaces {
		known = append(known, sp.Name)
	}
	for name := range c.Spaces {
		if !slices.Contains(known, name) {
			return fmt.Errorf("the configuration of allocsvr %s names space %q, but the cluster has %v: correct its spaces", c.Node, name, known)
		}
	}
	return nil
}
