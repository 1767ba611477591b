package issue

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/arena"
	"github.com/seqsvr/seqsvr/allocsvr/requestid"
	"github.com/seqsvr/seqsvr/allocsvr/sections"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// Alloc answers every ask. A key that is asked for twice gets its numbers in the
// order of the asks. It waits for most at the longest.
func (s *Issuer) Alloc(ctx context.Context, asks []Ask, most time.Duration) {
	if cold := s.AllocReady(asks, nil); len(cold) > 0 {
		s.AllocCold(ctx, asks, cold, most)
	}
}

// AllocReady is the hot path: no lock, no wait, no allocation per key. It answers what
// it can and adds the rest to cold, which is empty.
//
// The guard is what a close waits for: it holds that whoever saw the section open
// has also finished taking. The lease is looked at inside it, after the request
// is in hand, so a process that was paused before this line serves nothing.
func (s *Issuer) AllocReady(asks []Ask, cold []int) []int {
	in := s.cfg.Arena.Guard().Enter()
	defer in.Exit()
	s.prefetch(asks)
	var ahead [seekAhead]sought
	for i := range asks[:min(seekAhead, len(asks))] {
		ahead[i].cell, ahead[i].found = s.cfg.Arena.Seek(asks[i].Key)
	}
	alive, ours := s.cfg.Store.Alive(), s.cfg.Table.Ranges()
	var behind map[terms.Key]bool // those in cold: a later ask of one waits its turn
	for i := range asks {
		at := &ahead[i%seekAhead]
		key := *at
		if i+seekAhead < len(asks) {
			if (i+seekAhead)%arena.PrefetchMax == 0 {
				s.prefetch(asks[i+seekAhead:])
			}
			at.cell, at.found = s.cfg.Arena.Seek(asks[i+seekAhead].Key)
		}
		a := &asks[i]
		if a.Err != nil {
			continue
		}
		sec := s.cfg.Table.Of(a.Key)
		ready := sec.Open() && ours.Has(a.Key) && (behind == nil || !behind[a.Key]) && (a.ID == nil || s.begin(a).Kind == requestid.Miss)
		switch {
		case ready && !alive:
			a.Fail(errLeaseExpired)
		case ready && key.found && s.take(in, sec, a, key.cell):
		case !a.answered():
			cold = append(cold, i)
			if behind == nil {
				behind = map[terms.Key]bool{}
			}
			behind[a.Key] = true
		}
	}
	return cold
}

// prefetch loads the next names of a batch into the CPU cache.
func (s *Issuer) prefetch(asks []Ask) {
	if len(asks) < 2 || asks[0].Key.Lo == 0 {
		return
	}
	keys := make([]terms.Key, 0, arena.PrefetchMax)
	for i := range min(len(asks), arena.PrefetchMax) {
		keys = append(keys, asks[i].Key)
	}
	s.cfg.Arena.Prefetch(keys)
}

// sought is what Arena.Seek said of a key.
type sought struct {
	cell  arena.Cell
	found bool
}

// seekAhead is how many keys' memory is on its way while one is served: about
// what a processor can have under way.
const seekAhead = 8

// take issues the numbers if the key has them. It needs the guard, the section
// open, and the lease alive.
func (s *Issuer) take(in arena.Token, sec *sections.Section, a *Ask, cell arena.Cell) bool {
	first, left, r, fail := a.takeNoted(cell)
	if fail != nil {
		a.Fail(fail)
		return true
	}
	if r != arena.TakeOK {
		return false
	}
	a.First, a.Count = first, a.N
	s.cfg.Table.Took(in, sec, a.Key, terms.Seq(a.N), left)
	return true
}

// takeNoted is Cell.Take, for an ask with a request id on record in the same step.
func (a *Ask) takeNoted(cell arena.Cell) (first, left terms.Seq, r arena.TakeResult, fail *status.Failure) {
	if a.token == nil {
		first, left, r = cell.Take(uint64(a.N))
		return first, left, r, nil
	}
	first, left, r, err := a.token.Take(cell, uint64(time.Now().UnixMilli()))
	return first, left, r, tokenFailure(err)
}

// AllocCold answers the asks listed in cold. In rounds it takes what numbers have
// come, and for each other key starts what brings them; then it waits for that. Asks of
// one key are answered in their order.
func (s *Issuer) AllocCold(ctx context.Context, asks []Ask, cold []int, most time.Duration) {
	s.allocCold(ctx, asks, cold, most, false)
}

func (s *Issuer) allocCold(ctx context.Context, asks []Ask, cold []int, most time.Duration, partial bool) {
	todo := pendings(cold, func(i int) terms.Key { return asks[i].Key })
	// Those of one key lie together, in their order, and those of one page near each other.
	slices.SortStableFunc(todo, func(a, b pending) int {
		return cmp.Or(cmp.Compare(a.key.Space, b.key.Space), cmp.Compare(a.key.Hi, b.key.Hi), cmp.Compare(a.key.Lo, b.key.Lo))
	})
	crowded := false // this request waits for room in the arena
	waited := s.persist(ctx, len(asks), most, todo, func(ctx context.Context, todo []pending) []pending {
		share := len(todo) // so many keys may be raised at a time
		if s.cfg.Count.Crowded.Load() > 0 {
			share = crowdedShare
		}
		var last pending // with it the share came to its end
		full := false
		rest := todo[:0]
		for _, c := range todo {
			switch n := len(rest); {
			case n > 0 && rest[n-1].key == c.key:
				c.follow(rest[n-1])
			case share <= 0 && c.wait.Raise == nil && s.cfg.Table.Serves(c.key):
				c.follow(last)
			case s.look(ctx, &asks[c.at], &c):
				continue
			case c.wait.Room:
				// There is none for others either.
				share, last, full = 0, c, true
			case c.wait.Raise != nil:
				share, last = share-1, c
			}
			rest = append(rest, c)
		}
		switch {
		case full && !crowded:
			s.cfg.Count.Crowded.Add(1)
			s.cfg.MakeRoom()
		case !full && crowded:
			s.cfg.Count.Crowded.Add(-1)
		}
		if crowded = full; partial {
			return cutShort(asks, rest)
		}
		return rest
	}, func(at int, why *status.Failure) { asks[at].Fail(why) })
	if waited {
		s.cfg.Count.ColdWaits.Add(1)
	}
	if crowded {
		s.cfg.Count.Crowded.Add(-1)
	}
}

// follow has an ask wait for what another one waits for. The raise is that one's alone: what
// fails one key must not fail others.
func (c *pending) follow(other pending) {
	c.wait, c.original = other.wait, other.original
	c.wait.Raise = nil
}

// look answers an ask, with numbers or a failure, or says in c what it waits for.
func (s *Issuer) look(ctx context.Context, a *Ask, c *pending) (answered bool) {
	s.cfg.Count.ColdLooks.Add(1)
	if c.original = nil; !a.begun() && s.cfg.Table.Serves(a.Key) {
		switch was := s.begin(a); {
		case a.answered():
			return true
		case was.Kind == requestid.Hit:
			s.declareAgain(ctx, a, was.First)
			return true
		case was.Kind == requestid.Busy:
			c.wait, c.original = sections.Wait{Late: errUnderWay}, was.Original
			return false
		}
	}
	if a.begun() && s.takeCold(a) {
		return true
	}
	wait, fail := s.cfg.Table.Acquire(a.Key, terms.Seq(a.N), c.wait.Raise)
	switch {
	case fail != nil:
		a.Fail(fail)
		return true
	case wait.Room && s.cfg.MakeRoom == nil:
		a.Fail(wait.Late)
		return true
	case wait.Room:
		wait.Until = time.Now().Add(s.cfg.Jitter(roomPause))
	}
	c.wait = wait
	return false
}

const (
	// crowdedShare is how many keys of one request may be raised at a time while requests
	// wait for room in the arena: a large request leaves some room to the others.
	crowdedShare = 256
	// roomPause is the time until a request looks for room again.
	roomPause = 5 * time.Millisecond
)

// takeCold is take for a key that needed more than the hot path: after a hole it issues
// the first numbers together with the hole.
func (s *Issuer) takeCold(a *Ask) (answered bool) {
	in := s.cfg.Arena.Guard().Enter()
	defer in.Exit()
	if !s.cfg.Table.Serves(a.Key) {
		return false
	}
	if !s.cfg.Store.Alive() {
		a.Fail(errLeaseExpired)
		return true
	}
	cell, ok := s.cfg.Arena.Find(a.Key)
	if !ok {
		return false
	}
	if s.take(in, s.cfg.Table.Of(a.Key), a, cell) {
		return true
	}
	first, h, fail := s.cfg.Table.TakeFirst(in, a.Key, terms.Seq(a.N), func(floor, bound terms.Seq) (terms.Seq, *status.Failure) {
		return a.extendTakeNoted(cell, floor, bound)
	})
	switch {
	case fail != nil:
		a.Fail(fail)
	case first != 0:
		a.Result = Result{First: first, Count: a.N, HoleFrom: h.From, HoleTo: h.To}
	default:
		return false
	}
	return true
}

// extendTakeNoted is Cell.ExtendTake, likewise.
func (a *Ask) extendTakeNoted(cell arena.Cell, floor, bound terms.Seq) (first terms.Seq, fail *status.Failure) {
	if a.token == nil {
		return cell.ExtendTake(floor, bound, uint64(a.N)), nil
	}
	first, err := a.token.ExtendTake(cell, floor, bound, uint64(time.Now().UnixMilli()))
	return first, tokenFailure(err)
}

// begun: the ask may take numbers, which are on record with its id if it has one.
func (a *Ask) begun() bool { return a.ID == nil || a.token != nil }

func (a *Ask) answered() bool { return a.Err != nil || a.First != 0 }

// pending is one key of a request that has no answer yet.
type pending struct {
	at   int // in the request
	key  terms.Key
	wait sections.Wait
	// original: the same request, made before, is under way until that is closed.
	original <-chan struct{}
}

// pendings are those of the keys listed, of a request.
func pendings(list []int, key func(i int) terms.Key) []pending {
	todo := make([]pending, len(list))
	for j, i := range list {
		todo[j] = pending{at: i, key: key(i)}
	}
	return todo
}

// handOverWait is how long a caller is kept while a section changes hands here,
// so that it can be told the new owner instead of being sent away to look for it.
const handOverWait = 250 * time.Millisecond

// persist sees a request of so many keys through, for most at the longest. look answers what it
// can of the keys that are left, and begins what brings the others their answers; that is waited
// for, and they are looked at again. fail gives a key up. False: too many requests wait already.
func (s *Issuer) persist(ctx context.Context, keys int, most time.Duration, todo []pending,
	look func(ctx context.Context, todo []pending) []pending, fail func(at int, why *status.Failure),
) bool {
	if !s.enter(keys) {
		for _, p := range todo {
			fail(p.at, errBusyWaiting)
		}
		return false
	}
	defer s.leave(keys)
	if most <= 0 {
		for _, p := range look(expired, todo) {
			fail(p.at, cmp.Or(p.wait.Late, errReserving))
		}
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, most)
	defer cancel()
	handOver := time.Now().Add(min(handOverWait, most/2))
	for {
		news := s.cfg.News() // before looking, so that no change is missed
		todo = slices.DeleteFunc(look(ctx, todo), func(p pending) bool {
			if !p.wait.Passing || time.Now().Before(handOver) {
				return false
			}
			fail(p.at, p.wait.Late)
			return true
		})
		if len(todo) == 0 {
			return true
		}
		s.await(ctx, todo, handOver, news)
		if ctx.Err() != nil || s.stopping() {
			// The callers are gone, or as good as: no number is issued to nobody.
			for _, p := range todo {
				fail(p.at, s.tooLate(p.wait.Late, ctx.Err()))
			}
			return true
		}
	}
}

// await waits until it is time to look again. Numbers that raises brought are taken before
// anything without an end of its own is waited for: one key of a frozen range would else keep
// the others' numbers lying about until they are handed back unused, and two requests that
// each carry out what the other repeats would wait for each other.
func (s *Issuer) await(ctx context.Context, todo []pending, handOver time.Time, news <-chan struct{}) {
	ended := false
	var until time.Time
	var original <-chan struct{}
	for i := range todo {
		wait := todo[i].wait
		if wait.End != nil {
			ended = true
			s.awaitAny(ctx, time.Time{}, wait.End, nil)
			continue
		}
		if wait.Passing {
			wait.Until = handOver
		}
		if !wait.Until.IsZero() && (until.IsZero() || wait.Until.Before(until)) {
			until = wait.Until
		}
		if todo[i].original != nil {
			original = todo[i].original
		}
	}
	if !ended {
		s.awaitAny(ctx, until, news, original)
	}
}

// awaitAny returns at the first of all these; until may be zero for never.
func (s *Issuer) awaitAny(ctx context.Context, until time.Time, a, b <-chan struct{}) {
	var due <-chan time.Time
	if !until.IsZero() {
		t := time.NewTimer(time.Until(until))
		defer t.Stop()
		due = t.C
	}
	select {
	case <-a:
	case <-b:
	case <-due:
	case <-ctx.Done():
	case <-s.cfg.Stopping:
	}
}

// keysAWait is how many keys of a request that waits count as one more request.
const keysAWait = 64

// enter counts a request in among those that wait; false if there are too many. leave follows if not.
func (s *Issuer) enter(keys int) bool {
	if s.cfg.Count.Waiting.Add(s.weight(keys)) <= int64(s.cfg.MaxInFlight) {
		return true
	}
	s.leave(keys)
	s.cfg.Count.Busy.Add(1)
	return false
}

func (s *Issuer) leave(keys int) { s.cfg.Count.Waiting.Add(-s.weight(keys)) }

// weight is never so much that a request could not wait at all.
func (s *Issuer) weight(keys int) int64 {
	return int64(min(1+keys/keysAWait, max(1, s.cfg.MaxInFlight/8)))
}

func (s *Issuer) stopping() bool {
	select {
	case <-s.cfg.Stopping:
		return true
	default:
		return false
	}
}
