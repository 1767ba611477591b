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

// A subscription looks at its keys' cells from time to time; nobody tells it
// anything. So allocating costs the same whether anybody watches or not, values
// coalesce by themselves, and a consumer that does not take holds up its own
// goroutine and nothing else: it finds the newest when it takes again, and is told
// how many looks it missed. What a subscription holds is fixed when it begins.
//
// A key that was handed back, its section going on to serve, is read once more; so
// is one that may have been held and handed back since it was read.
//
// A key whose section has left is read once more the way Current reads it. That
// answers if the section is ours again, and else says where it went. So is a key
// whose range has left for another Set; and one whose range came from there, which
// may have left, and got numbers, between two looks.
//
// When many watched keys come at once, say with the sections of a node that is
// drained, one subscription reads at a time, a part of its keys: else reading them
// all takes from the node and from the store group what heartbeats need, the leases
// run out, and all that is read is in vain. What could not be read is read later.
const (
	// watchInterval is how often a subscription looks, unless it says otherwise.
	watchInterval    = 10 * time.Millisecond
	watchIntervalMin = time.Millisecond
	watchIntervalMax = 10 * time.Second
	// watchKeyCost stretches the interval where many keys are watched: one look at
	// a cell takes about a tenth of it, so looking takes at most a tenth of one core.
	watchKeyCost = 1500 * time.Nanosecond
	// exactWatchInterval is the shortest time between two reads of keys in exact spaces, which have no cells.
	exactWatchInterval = 50 * time.Millisecond
	// watchAlive is how long a stream is silent at most.
	watchAlive = time.Second
	// watchReadWait bounds the reading of keys that are not in the arena.
	watchReadWait = 500 * time.Millisecond
	// watchReadKeys is how many of them one subscription reads at a time.
	watchReadKeys = 1000
)

// watchPause is the time between two looks of each subscription while watched keys are subscribed in all.
func watchPause(interval time.Duration, watched int64) time.Duration {
	return max(interval, time.Duration(watched)*watchKeyCost)
}

func watchIntervalOf(ms uint32) time.Duration {
	if ms == 0 {
		return watchInterval
	}
	return min(max(time.Duration(ms)*time.Millisecond, watchIntervalMin), watchIntervalMax)
}

// KeyStream is where a subscription's news go: the stream of a caller.
type KeyStream interface {
	Context() context.Context
	Send(*seqpb.KeyValues) error
}

// Watch sends the keys' last numbers, and then what changes, looking every intervalMS
// (0: as often as is usual). It ends by itself when every key has left.
func (s *Issuer) Watch(keys []terms.Key, intervalMS uint32, to KeyStream) error {
	n := int64(len(keys))
	if s.cfg.Count.Watched.Add(n) > int64(s.cfg.MaxWatchedKeys) {
		s.cfg.Count.Watched.Add(-n)
		return status.Refusef(seqpb.Code_CODE_BUSY, "%d keys are watched here at most: watch fewer, or add nodes", s.cfg.MaxWatchedKeys)
	}
	defer s.cfg.Count.Watched.Add(-n)
	p := &pusher{s: s, stream: to, interval: watchIntervalOf(intervalMS), last: time.Now()}
	return p.run(to.Context(), newKeyWatch(s, keys))
}

// pusher sends what one subscription finds.
type pusher struct {
	s        *Issuer
	stream   KeyStream
	interval time.Duration
	last     time.Time // of the last message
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
		doubtful := kw.look()
		// What is known at once does not wait for what must be asked for.
		if err := p.push(kw); err != nil {
			return err
		}
		if len(doubtful) > 0 {
			kw.ask(ctx, doubtful)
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

// push sends the news, if there are any or it is time for a sign of life.
func (p *pusher) push(kw *keyWatch) error {
	m := kw.news()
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

// keyWatch is what a subscription knows of its keys. One goroutine has it.
type keyWatch struct {
	s        *Issuer
	ranges   *sections.Ranges // as of the last look
	sections []watchedSection
	keys     []watchedKey
	left     int   // keys that are still watched
	unread   []int // keys that are to be read still, since the last look
	failed   []*seqpb.Failure
	// polls: the last look found keys of an exact space. pollAll: this look lists them, since none is unread.
	polls, pollAll bool
}

// watchedSection is a section with keys that are watched.
type watchedSection struct {
	sec  *sections.Section
	keys []int
	// epoch and taken at the last look: while both are the same, no key of the section has moved.
	epoch terms.Epoch
	taken uint64
}

type watchedKey struct {
	key   terms.Key
	value terms.Seq
	// known: value is one. told: it was sent. held: it came from the arena.
	known, told, held bool
	gone              bool
	// unread: it is in keyWatch.unread.
	unread bool
	// left is Section.Left when it was last not found.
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

// look reads the cells of keys that can have moved since the last time, and
// lists those of which the arena does not tell.
func (kw *keyWatch) look() (doubtful []int) {
	r := kw.s.cfg.Table.Ranges()
	moved := r != kw.ranges
	kw.ranges, kw.polls, kw.pollAll = r, false, len(kw.unread) == 0
	var found []int
	rest := kw.sections[:0]
	for _, ws := range kw.sections {
		found = kw.lookAt(&ws, moved, found)
		if len(ws.keys) > 0 {
			rest = append(rest, ws)
		}
	}
	kw.sections = rest
	for _, i := range kw.unread { // they have waited
		if !kw.keys[i].gone {
			doubtful = append(doubtful, i)
		}
	}
	return append(doubtful, found...)
}

// lookAt is look for one section. The guard is held for no more than the keys
// of one section, so that a close does not wait for all of a large subscription.
func (kw *keyWatch) lookAt(ws *watchedSection, moved bool, doubtful []int) []int {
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
	if kw.polls = kw.polls || exact; exact || !ws.sec.Open() {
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
	// Taken is read before the cells: a number that is missed here is counted
	// after its cell has changed, so the next look sees the count. It is counted
	// inside the guard, thus before the key can be handed back and forgotten.
	taken := ws.sec.Taken()
	fresh := epoch != ws.epoch
	if !fresh && !moved && taken == ws.taken {
		return doubtful
	}
	ws.epoch, ws.taken = epoch, taken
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
		// A key that is not held has not moved since it was read, unless it was held in
		// between, or was another Set's. That is counted before it is not found, and before
		// the ranges have it.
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

// ask reads some of the keys as Current does. Those that are not served here leave;
// those for which there was no time stay unread.
func (kw *keyWatch) ask(ctx context.Context, doubtful []int) {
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
		switch f := status.FailureOf(rs[j].Err); {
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

// readInTurn reads for one subscription at a time.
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

// news is what was not sent yet; nil if there is nothing.
func (kw *keyWatch) news() *seqpb.KeyValues {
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
