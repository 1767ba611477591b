package storesvr

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/raftnode"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// This file counts the keys that a Set stores, for operators. The state machine keeps no such
// count: a migration changes it by a whole range at once, and replicas of different releases would
// disagree about it. The leader therefore scans its own ranges in the background, and only after a change.

const (
	checkEvery = time.Second
	// The rest after a count grows with its result, so that counting takes the same small part of a core
	// at any size. It is shorter after a migration, whose effect an operator is waiting to see.
	restPerKey      = 30 * time.Microsecond
	restPerKeyMoved = 3 * time.Microsecond
	// pagePause leaves the disk and the processor to the callers between the pages of a scan.
	pagePause = 20 * time.Millisecond
)

// censusStore is the part of raftnode.Group that a census reads.
type censusStore interface {
	Read(func(*state.State)) error
	Scan(f disk.Filter, after terms.Key, limit int) (raftnode.Page, error)
}

// census holds a leader's last count.
type census struct {
	store  censusStore
	writes func() uint64
	// owned counts the Set's keys. leftovers counts the records of dropped spaces, until they are swept.
	owned, leftovers atomic.Pointer[result]
}

// result is one count. It is never changed once it is stored.
type result struct {
	// ranges and writes are what the count began with.
	ranges       []sets.Range
	writes       uint64
	began, ended time.Time
	keys         uint64
	bySpace      map[terms.SpaceID]uint64
}

func (r *result) rested(perKey time.Duration) bool {
	return time.Since(r.ended) >= time.Duration(r.keys)*perKey
}

// newCensus returns a census of the store. The result of writes must change whenever a key may have been created.
func newCensus(store censusStore, writes func() uint64) *census {
	return &census{store: store, writes: writes}
}

// Keys returns the last count. There is none on a follower, or before a new leader's first scan has ended.
func (c *census) Keys() (keys uint64, counted bool) {
	if last := c.owned.Load(); last != nil {
		return last.keys, true
	}
	return 0, false
}

// Spaces returns the last count of each space. It leaves out a dropped space until its remaining records are
// counted. The age is the time since the count began, or 0 if the Set's keys have not changed since.
func (c *census) Spaces() (counts []*seqpb.SpaceKeys, age time.Duration) {
	owned, leftovers := c.owned.Load(), c.leftovers.Load()
	spaces, ranges, err := c.layout()
	if owned == nil || err != nil {
		return nil, 0
	}
	for _, space := range spaces {
		from := owned
		if space.Dropped {
			if from = leftovers; from == nil || !sets.OverlapAny(from.ranges, sets.Whole(space)) {
				continue
			}
		}
		counts = append(counts, &seqpb.SpaceKeys{Space: space.Name, Keys: from.bySpace[space.ID]})
	}
	if c.writes() != owned.writes || !slices.Equal(ranges, owned.ranges) {
		age = max(time.Since(owned.began), time.Nanosecond)
	}
	return counts, age
}

// layout returns the cluster's spaces, and the ranges whose keys the Set owns.
func (c *census) layout() (spaces []terms.Space, ranges []sets.Range, err error) {
	err = c.store.Read(func(st *state.State) { spaces, ranges = st.Spaces(), sets.Live(st.Ranges, st.Spaces()) })
	return spaces, ranges, err
}

// Run keeps the count up to date until ctx ends. It is a duty of the leader.
func (c *census) Run(ctx context.Context, log *zap.Logger) {
	defer c.owned.Store(nil)
	defer c.leftovers.Store(nil)
	for notify.Pause(ctx, checkEvery) {
		spaces, ranges, err := c.layout()
		if err != nil {
			return // The state machine has failed, which stops the node.
		}
		err = errors.Join(c.countOwned(ctx, ranges), c.countLeftovers(ctx, spaces))
		if err != nil && ctx.Err() == nil {
			log.Warn("the stored keys could not be counted", zap.Error(err))
		}
	}
}

func (c *census) countOwned(ctx context.Context, ranges []sets.Range) error {
	if last := c.owned.Load(); last != nil {
		moved := !slices.Equal(ranges, last.ranges) && last.rested(restPerKeyMoved)
		written := c.writes() != last.writes && last.rested(restPerKey)
		if !moved && !written {
			return nil
		}
	}
	return c.countInto(ctx, &c.owned, ranges)
}

// countLeftovers counts the dropped spaces again and again, until the sweep has emptied them.
func (c *census) countLeftovers(ctx context.Context, spaces []terms.Space) error {
	ranges := sets.WholeSpaces(slices.DeleteFunc(slices.Clone(spaces), func(s terms.Space) bool { return !s.Dropped }))
	if last := c.leftovers.Load(); last != nil && slices.Equal(ranges, last.ranges) {
		if last.keys == 0 || !last.rested(restPerKeyMoved) {
			return nil
		}
	}
	return c.countInto(ctx, &c.leftovers, ranges)
}

func (c *census) countInto(ctx context.Context, into *atomic.Pointer[result], ranges []sets.Range) error {
	found := &result{ranges: ranges, writes: c.writes(), began: time.Now(), bySpace: map[terms.SpaceID]uint64{}}
	for _, r := range ranges {
		keys, err := c.count(ctx, r)
		if err != nil {
			return err
		}
		found.keys += keys
		found.bySpace[r.Space] += keys
	}
	found.ended = time.Now()
	into.Store(found)
	return nil
}

func (c *census) count(ctx context.Context, r sets.Range) (keys uint64, err error) {
	// The filter selects nothing, so the scan copies no record. It still ends each page after a bounded
	// number of keys.
	tally := func(terms.Section, state.Record) bool {
		keys++
		return false
	}
	var after terms.Key
	for {
		page, err := c.store.Scan(disk.Filter{Within: &r, Match: tally}, after, 1)
		if err != nil {
			return 0, err
		}
		if page.Done {
			return keys, nil
		}
		if !notify.Pause(ctx, pagePause) {
			return 0, ctx.Err()
		}
		after = page.Next
	}
}
