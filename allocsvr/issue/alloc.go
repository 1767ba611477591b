package issue

import (
	"context"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/arena"
	"github.com/seqsvr/seqsvr/allocsvr/requestid"
	"github.com/seqsvr/seqsvr/allocsvr/sections"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// Alloc sets the result or error of every Ask, within the given timeout. A key that appears twice
// gets its numbers in slice order.
func (s *Issuer) Alloc(ctx context.Context, asks []Ask, most time.Duration) {
	if cold := s.AllocReady(asks, nil); len(cold) > 0 {
		waiting := slices.Clone(asks) // copy, so that the caller's slice does not escape to the heap
		s.AllocCold(ctx, waiting, cold, most)
		copy(asks, waiting)
	}
}

// AllocReady serves requests from memory, without locking, blocking or heap allocation. It appends
// the indexes of the requests that must wait to the given slice, which must be empty.
//
// A section cannot move to another node while the call runs. Every call checks the lease, because
// the lease may have expired while the process was paused.
func (s *Issuer) AllocReady(asks []Ask, cold []int) []int {
	in := s.cfg.Arena.Guard().Enter()
	defer in.Exit()
	s.prefetch(asks)
	var ahead [seekAhead]seekResult
	for i := range asks[:min(seekAhead, len(asks))] {
		ahead[i].cell, ahead[i].found = s.cfg.Arena.Seek(asks[i].Key)
	}
	alive, ours, spaces := s.cfg.Store.Alive(), s.cfg.Table.Ranges(), s.cfg.Table.Spaces()
	var behind map[terms.Key]bool // keys that must wait; repeats of them wait too, to preserve order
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
		if viaStores(spaces, a) {
			cold = append(cold, i)
			if !spaces.Exact(a.Key) {
				behind = with(behind, a.Key)
			}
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
			behind = with(behind, a.Key)
		}
	}
	return cold
}

func with(set map[terms.Key]bool, k terms.Key) map[terms.Key]bool {
	if set == nil {
		set = map[terms.Key]bool{}
	}
	set[k] = true
	return set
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

type seekResult struct {
	cell  arena.Cell
	found bool
}

// seekAhead is the number of keys whose memory is loaded while the current key is served. It is
// about the number of cache misses that a CPU can have outstanding.
const seekAhead = 8

// take issues the numbers if enough are reserved. The caller must hold the guard, and must have
// checked ownership and the lease.
func (s *Issuer) take(in arena.Token, sec *sections.Section, a *Ask, cell arena.Cell) bool {
	first, left, r, fail := a.takeAndRecord(cell)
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

// takeAndRecord issues numbers and atomically records the request ID, if there is one.
func (a *Ask) takeAndRecord(cell arena.Cell) (first, left terms.Seq, r arena.TakeResult, fail *status.Failure) {
	if a.token == nil {
		first, left, r = cell.Take(uint64(a.N))
		return first, left, r, nil
	}
	first, left, r, err := a.token.Take(cell, uint64(time.Now().UnixMilli()))
	return first, left, r, tokenFailure(err)
}

// follow makes c wait for the same events as other. If other's range reservation fails, c does not
// inherit the error.
func (c *pending) follow(other pending) {
	c.wait, c.original = other.wait, other.original
	c.wait.Raise = nil
}

// poll answers an allocation request if it can. Otherwise it records what the request must wait
// for.
func (s *Issuer) poll(a *Ask, c *pending) (answered bool) {
	s.cfg.Count.ColdLooks.Add(1)
	if c.replay != nil {
		c.replay.answer(a)
		return true
	}
	if c.original = nil; !a.mayTake() && s.cfg.Table.Serves(a.Key) {
		switch was := s.begin(a); {
		case a.answered():
			return true
		case was.Kind == requestid.Hit:
			c.replay = s.startReplay(a.Key, was.First)
			c.wait = sections.Wait{End: c.replay.done}
			return false
		case was.Kind == requestid.Busy:
			c.wait, c.original = sections.Wait{Late: errDuplicateInFlight}, was.Original
			return false
		}
	}
	if a.mayTake() && s.takeCold(a) {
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
	// crowdedShare is the maximum number of range reservations that one request may have in flight
	// while memory is short. The limit leaves memory for other requests.
	crowdedShare = 256
	// roomPause is the interval at which a request polls for free arena space.
	roomPause = 5 * time.Millisecond
)

// takeCold retries an allocation that could not be answered immediately. If numbers were skipped
// just before the issued ones, the result reports that gap.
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
		return a.extendTakeAndRecord(cell, floor, bound)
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

// extendTakeAndRecord initializes a counter with its first reserved range and issues a.N numbers.
// It saves the request ID, if there is one, in the same atomic step.
func (a *Ask) extendTakeAndRecord(cell arena.Cell, floor, bound terms.Seq) (first terms.Seq, fail *status.Failure) {
	if a.token == nil {
		return cell.ExtendTake(floor, bound, uint64(a.N)), nil
	}
	first, err := a.token.ExtendTake(cell, floor, bound, uint64(time.Now().UnixMilli()))
	return first, tokenFailure(err)
}

// mayTake reports whether numbers may be issued. A request with an ID must first hold the exclusive
// right to execute that ID.
func (a *Ask) mayTake() bool { return a.ID == nil || a.token != nil }

func (a *Ask) answered() bool { return a.Err != nil || a.First != 0 }
