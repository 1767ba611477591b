// Package census counts the keys that a Set stores, for operators. The state machine keeps no such
// count: a migration changes it by a whole range at once, and replicas of different releases would
// disagree about it. The leader therefore scans its own ranges in the background, and only after a change.
package census

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/raftnode"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

const (
	checkEvery = time.Second
	// The rest after a count grows with its result, so that counting takes the same small part of a core
	// at any size. It is shorter after a migration, whose effect an operator is waiting to see.
	restPerKey      = 30 * time.Microsecond
	restPerKeyMoved = 3 * time.Microsecond
	// pagePause leaves the disk and the processor to the callers between the pages of a scan.
	pagePause = 20 * time.Millisecond
)

// Store is the part of raftnode.Group that a Census reads.
type Store interface {
	Read(func(*state.State)) error
	Scan(f disk.Filter, after terms.Key, limit int) (raftnode.Page, error)
}

// Census holds a leader's last count.
type Census struct {
	store  Store
	writes func() uint64
	keys   atomic.Pointer[uint64]
}

// New returns a Census of the store. The result of writes must change whenever a key may have been created.
func New(store Store, writes func() uint64) *Census {
	return &Census{store: store, writes: writes}
}

// Keys returns the last count. There is none on a follower, or before a new leader's first scan has ended.
func (c *Census) Keys() (keys uint64, counted bool) {
	if last := c.keys.Load(); last != nil {
		return *last, true
	}
	return 0, false
}

// Run keeps the count up to date until ctx ends. It is a duty of the leader.
func (c *Census) Run(ctx context.Context, log *zap.Logger) {
	defer c.keys.Store(nil)
	var lastRanges []sets.Range
	var lastWrites uint64
	var lastEnd time.Time
	for notify.Pause(ctx, checkEvery) {
		var ranges []sets.Range
		if c.store.Read(func(st *state.State) { ranges = st.Ranges }) != nil {
			return // The state machine has failed, which stops the node.
		}
		writes := c.writes()
		keys, counted := c.Keys()
		rested := time.Since(lastEnd)
		moved := !slices.Equal(ranges, lastRanges) && rested >= time.Duration(keys)*restPerKeyMoved
		written := writes != lastWrites && rested >= time.Duration(keys)*restPerKey
		if counted && !moved && !written {
			continue
		}
		found, err := c.count(ctx, ranges)
		if err != nil {
			if ctx.Err() == nil {
				log.Warn("the stored keys could not be counted", zap.Error(err))
			}
			continue
		}
		c.keys.Store(&found)
		lastRanges, lastWrites, lastEnd = ranges, writes, time.Now()
	}
}

func (c *Census) count(ctx context.Context, ranges []sets.Range) (keys uint64, err error) {
	// The filter selects nothing, so the scan copies no record. It still ends each page after a bounded
	// number of keys.
	tally := func(terms.Section, state.Record) bool {
		keys++
		return false
	}
	for _, r := range ranges {
		var after terms.Key
		for {
			page, err := c.store.Scan(disk.Filter{Within: &r, Match: tally}, after, 1)
			if err != nil {
				return 0, err
			}
			if page.Done {
				break
			}
			if !notify.Pause(ctx, pagePause) {
				return 0, ctx.Err()
			}
			after = page.Next
		}
	}
	return keys, nil
}
