package issue

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/sections"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// A subscription polls its keys' counters, so watching adds no cost to allocation. A slow consumer
// blocks only its own goroutine. When it reads again, it gets the latest values and the number of
// polls that it missed. A subscription's memory use is fixed when it starts.
//
// A key is read again from the stores whenever it may have changed unseen: after an eviction, a
// handover or a migration. If the key now belongs to another node, that read fails and names the
// new owner.
//
// Only one subscription at a time reads from the stores, and only a limited number of keys. During
// a drain, unlimited reads could starve heartbeats until leases expired.
const (
	// watchInterval is the default polling interval of a subscription.
	watchInterval    = 10 * time.Millisecond
	watchIntervalMin = time.Millisecond
	watchIntervalMax = 10 * time.Second
	// watchKeyCost is the time that each watched key adds to the minimum polling interval. It is
	// about ten times the cost of reading a key, so polling uses at most a tenth of one core.
	watchKeyCost = 1500 * time.Nanosecond
	// exactWatchInterval is the minimum polling interval for keys in exact spaces, which must be
	// read from the stores.
	exactWatchInterval = 50 * time.Millisecond
	// watchAlive is the keepalive interval of an idle stream.
	watchAlive = time.Second
	// watchReadWait is the timeout for reading keys that are not in the arena.
	watchReadWait = 500 * time.Millisecond
	// watchReadKeys is the maximum number of keys that a subscription reads from the stores at a
	// time.
	watchReadKeys = 1000
)

// watchPause returns a subscription's effective polling interval, given the total number of watched
// keys on the node.
func watchPause(interval time.Duration, watched int64) time.Duration {
	return max(interval, time.Duration(watched)*watchKeyCost)
}

func watchIntervalOf(ms uint32) time.Duration {
	if ms == 0 {
		return watchInterval
	}
	return min(max(time.Duration(ms)*time.Millisecond, watchIntervalMin), watchIntervalMax)
}

// KeyStream is the stream on which a subscription sends updates to its caller.
type KeyStream interface {
	Context() context.Context
	Send(*seqpb.KeyValues) error
}

// Watch sends the keys' last numbers and then their changes, polling every intervalMS milliseconds
// (0 selects the default). It returns once this node serves none of the keys.
func (s *Issuer) Watch(keys []terms.Key, intervalMS uint32, to KeyStream) error {
	n := int64(len(keys))
	if s.cfg.Count.Watched.Add(n) > int64(s.cfg.MaxWatchedKeys) {
		s.cfg.Count.Watched.Add(-n)
		return status.Refusef(seqpb.Code_CODE_BUSY, "this node watches at most %d keys: watch fewer, or add nodes", s.cfg.MaxWatchedKeys)
	}
	defer s.cfg.Count.Watched.Add(-n)
	p := &pusher{s: s, stream: to, interval: watchIntervalOf(intervalMS), last: time.Now()}
	return p.run(to.Context(), newKeyWatch(s, keys))
}

type pusher struct {
	s        *Issuer
	stream   KeyStream
	interval time.Duration
	last     time.Time
	missed   time.Duration
}

func (p *pusher) run(ctx context.Context, kw *keyWatch) error {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
		case <-ctx.Done():
			return ctx.Err()
		case <-p.s.cfg.Stopping:
			return sections.ErrStopping
		}
		doubtful := kw.poll()
		// Send the values found in the arena without waiting for the store reads.
		if err := p.push(kw); err != nil {
			return err
		}
		if len(doubtful) > 0 {
			kw.readKeys(ctx, doubtful)
			if err := p.push(kw); err != nil {
				return err
			}
		}
		if kw.left == 0 {
			return nil
		}
		if kw.polls && len(kw.unread) == 0 {
			timer.Reset(max(p.pause(), exactWatchInterval))
		} else {
			timer.Reset(p.pause())
		}
	}
}

func (p *pusher) pause() time.Duration { return watchPause(p.interval, p.s.cfg.Count.Watched.Load()) }

// push sends the pending updates, or a keepalive if one is due.
func (p *pusher) push(kw *keyWatch) error {
	m := kw.updates()
	if m == nil {
		if time.Since(p.last) < watchAlive {
			return nil
		}
		m = &seqpb.KeyValues{}
	}
	m.Missed = uint32(min(p.missed/p.pause(), math.MaxUint32))
	start := time.Now()
	err := p.stream.Send(m)
	p.last = time.Now()
	p.missed = p.last.Sub(start)
	return err
}

// keyWatch holds the state of a subscription's keys. Only the subscription's goroutine uses it.
type keyWatch struct {
	s        *Issuer
	ranges   *sections.Ranges // the key ranges that this Set owned at the last poll
	sections []watchedSection
	keys     []watchedKey
	left     int   // number of keys still watched
	unread   []int // indexes of keys that still have to be read from the stores
	failed   []*seqpb.Failure
	// polls is true if any watched key is in an exact space, and so must be read from the stores.
	// pollAll is true when the previous round of reads has finished, so that the next may start.
	polls, pollAll bool
}

type watchedSection struct {
	sec  *sections.Section
	keys []int
	// epoch, taken and left record the section's state at the last poll. While they stay the same, no
	// number was issued and no counter advanced, so its keys need not be read.
	epoch terms.Epoch
	taken uint64
	left  uint32
}

type watchedKey struct {
	key   terms.Key
	value terms.Seq
	// known: value is valid. told: the subscriber has been sent value. held: value was read from
	// memory, not from the stores.
	known, told, held bool
	gone              bool
	// unread is set while the key waits to be read from the stores.
	unread bool
	// left is the value of Section.Left at the last poll. A change means that value may be stale.
	left uint32
}

func newKeyWatch(s *Issuer, keys []terms.Key) *keyWatch {
	kw := &keyWatch{s: s, keys: make([]watchedKey, len(keys)), left: len(keys)}
	at := make(map[terms.Section]int)
	for i, k := range keys {
		kw.keys[i].key = k
		sec := s.cfg.Table.Of(k)
		j, ok := at[sec.No()]
		if !ok {
			j = len(kw.sections)
			at[sec.No()] = j
			kw.sections = append(kw.sections, watchedSection{sec: sec})
		}
		kw.sections[j].keys = append(kw.sections[j].keys, i)
	}
	return kw
}

// poll reads the changed counters from memory, and returns the keys that must be read from the
// stores.
func (kw *keyWatch) poll() (doubtful []int) {
	r := kw.s.cfg.Table.Ranges()
	moved := r != kw.ranges
	kw.ranges, kw.polls, kw.pollAll = r, false, len(kw.unread) == 0
	var found []int
	rest := kw.sections[:0]
	for _, ws := range kw.sections {
		found = kw.pollSection(&ws, moved, found)
		if len(ws.keys) > 0 {
			rest = append(rest, ws)
		}
	}
	kw.sections = rest
	for _, i := range kw.unread { // Keys left over from earlier polls go first.
		if !kw.keys[i].gone {
			doubtful = append(doubtful, i)
		}
	}
	return append(doubtful, found...)
}

// pollSection polls the keys of one section. It holds the guard only that long, so that a large
// subscription does not delay handovers.
func (kw *keyWatch) pollSection(ws *watchedSection, moved bool, doubtful []int) []int {
	defer kw.s.cfg.Arena.Guard().Enter().Exit()
	live := ws.keys[:0]
	for _, i := range ws.keys {
		if !kw.keys[i].gone {
			live = append(live, i)
		}
	}
	ws.keys = live
	_, epoch := ws.sec.State()
	doubt := func(i int) {
		if !kw.keys[i].unread {
			doubtful = append(doubtful, i)
		}
	}
	exact := slices.ContainsFunc(ws.keys, func(i int) bool { return kw.s.cfg.Table.Spaces().Exact(kw.keys[i].key) })
	kw.polls = kw.polls || exact
	if exact || !ws.sec.Open() {
		ws.epoch = 0
		for _, i := range ws.keys {
			if !exact || kw.pollAll {
				doubt(i)
			}
		}
		return doubtful
	}
	if !kw.s.cfg.Store.Alive() {
		for _, i := range ws.keys {
			kw.fail(i, errLeaseExpired)
		}
		ws.keys = nil
		return doubtful
	}
	// Read the section's total before the keys' counters. An allocation updates its counter first
	// and the total second, so a change that this poll misses is seen by the next one.
	taken, left := ws.sec.Taken(), ws.sec.Left()
	fresh := epoch != ws.epoch
	if !fresh && !moved && taken == ws.taken && left == ws.left {
		return doubtful
	}
	ws.epoch, ws.taken, ws.left = epoch, taken, left
	for _, i := range ws.keys {
		k := &kw.keys[i]
		if !kw.ranges.Has(k.key) {
			doubt(i)
			continue
		}
		if cell, ok := kw.s.cfg.Arena.Find(k.key); ok {
			if cur, bound, _ := cell.Load(); bound != 0 {
				k.set(cur, true)
				continue
			}
		}
		// The key is not in memory. Its stored value can have changed only if it was evicted,
		// advanced or migrated since the last poll, and each of these changes ws.sec.Left().
		n := ws.sec.Left()
		if fresh || k.held || !k.known || n != k.left {
			doubt(i)
		}
		k.left = n
	}
	return doubtful
}

func (k *watchedKey) set(v terms.Seq, held bool) {
	k.told = k.told && v <= k.value
	k.value, k.known, k.held = max(k.value, v), true, held
}

// readKeys reads the current values of up to watchReadKeys keys. Keys that this node does not serve
// are dropped from the subscription, and keys that time out are retried later.
func (kw *keyWatch) readKeys(ctx context.Context, doubtful []int) {
	n := min(len(doubtful), watchReadKeys)
	rs := make([]Read, n)
	for j, i := range doubtful[:n] {
		rs[j].Key = kw.keys[i].key
	}
	kw.s.readCold(ctx, rs, kw.s.ReadReady(rs), watchReadWait, kw.s.readInTurn)
	kw.unread = append(kw.unread[:0], doubtful[n:]...)
	for j, i := range doubtful[:n] {
		k := &kw.keys[i]
		k.unread = false
		f := status.FailureOf(rs[j].Err)
		switch {
		case f == nil:
			k.set(rs[j].Value, false)
		case f.Code == seqpb.Code_CODE_BUSY:
			kw.unread = append(kw.unread, i)
		default:
			kw.fail(i, f)
		}
	}
	for _, i := range kw.unread {
		kw.keys[i].unread = true
	}
}

// readInTurn reads from the stores, allowing only one subscription to do so at a time.
func (s *Issuer) readInTurn(ctx context.Context, keys []terms.Key, exact bool) (last []terms.Seq, presence []uint32, away []int, err error) {
	select {
	case s.WatchReads <- struct{}{}:
		defer func() { <-s.WatchReads }()
		return s.lookup(ctx, keys, exact)
	case <-ctx.Done():
		return nil, nil, nil, ctx.Err()
	}
}

func (kw *keyWatch) fail(i int, f *status.Failure) {
	kw.keys[i].gone = true
	kw.left--
	kw.failed = append(kw.failed, f.At(i))
}

// updates returns the changes and failures not yet sent, or nil if there are none.
func (kw *keyWatch) updates() *seqpb.KeyValues {
	m := &seqpb.KeyValues{Failures: kw.failed}
	kw.failed = nil
	for i := range kw.keys {
		if k := &kw.keys[i]; k.known && !k.told {
			k.told = true
			m.Index = append(m.Index, uint32(i))
			m.Current = append(m.Current, uint64(k.value))
		}
	}
	if len(m.Index) == 0 && len(m.Failures) == 0 {
		return nil
	}
	return m
}
