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

// Alloc sets the result or error of every Ask, within the given timeout or, for a commit that was
// sent, within Config.MaxWait. A key that appears twice gets its numbers in slice order.
func (s *Issuer) Alloc(ctx context.Context, asks []Ask, timeout time.Duration) {
	if cold := s.AllocReady(asks); len(cold) > 0 {
		waiting := slices.Clone(asks) // copy, so that the caller's slice does not escape to the heap
		s.AllocCold(ctx, waiting, cold, timeout, false)
		copy(asks, waiting)
	}
}

// AllocReady serves requests from memory, without waiting or heap allocation. It returns
// the indexes of the requests that must wait.
//
// A section cannot move to another node while the call runs, because a release waits for the guard.
// Every call checks the lease, because the lease may have expired while the process was paused.
func (s *Issuer) AllocReady(asks []Ask) (cold []int) {
	in := s.cfg.Arena.Guard().Enter()
	defer in.Exit()
	alive, ranges, spaces := s.cfg.Store.Alive(), s.cfg.Table.Ranges(), s.cfg.Table.Spaces()
	var behind map[terms.Key]bool // keys that must wait; repeats of them wait too, to preserve order
	for i := range asks {
		if i%arena.PrefetchMax == 0 {
			s.prefetch(asks[i:])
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
		if a.FreshID { // The caller knows of a switch that this node does not.
			a.Fail(errSwitched)
			continue
		}
		sec := s.cfg.Table.Of(a.Key)
		ready := sec.Open() && ranges.Has(a.Key) && (behind == nil || !behind[a.Key])
		if ready && a.ID != nil {
			earlier := s.lookUpID(a)
			ready = earlier.Kind == requestid.Miss && !s.switchedMeanwhile(a)
		}
		if ready && !alive {
			a.Fail(errLeaseExpired)
			continue
		}
		if ready {
			answered := s.takeFromArena(in, sec, a)
			if answered {
				continue
			}
		}
		if !a.answered() {
			cold = append(cold, i)
			behind = with(behind, a.Key)
		}
	}
	return cold
}

// with adds an element to a set, which it allocates only when the first one is added.
func with[K comparable](set map[K]bool, k K) map[K]bool {
	if set == nil {
		set = map[K]bool{}
	}
	set[k] = true
	return set
}

// prefetch loads the next keys of a batch into the CPU cache.
func (s *Issuer) prefetch(asks []Ask) {
	if len(asks) < 2 {
		return
	}
	keys := make([]terms.Key, 0, arena.PrefetchMax)
	for i := range min(len(asks), arena.PrefetchMax) {
		keys = append(keys, asks[i].Key)
	}
	s.cfg.Arena.Prefetch(keys)
}

// takeFromArena is like take, and also serves a key that was taken over together with its gap.
func (s *Issuer) takeFromArena(in arena.Token, sec *sections.Section, a *Ask) (answered bool) {
	cell, found := s.cfg.Arena.Find(a.Key)
	if !found {
		return false
	}
	answered = s.take(in, sec, a, cell)
	if answered {
		return true
	}
	if gapFrom, _, _ := cell.Gap(); gapFrom == 0 {
		return false
	}
	return s.takeAfterGap(in, a, cell)
}

// take issues the numbers if enough are reserved. The caller must hold the guard, and must have
// checked ownership and the lease. The cell never goes past its bound, which is durable, so a later
// owner cannot issue the same numbers.
func (s *Issuer) take(in arena.Token, sec *sections.Section, a *Ask, cell arena.Cell) (answered bool) {
	first, left, r, fail := a.takeAndRecord(cell)
	if fail != nil {
		a.Fail(fail)
		return true
	}
	if r != arena.TakeOK {
		return false
	}
	a.First, a.Count = first, a.N
	s.watches.issued(a)
	s.cfg.Table.Took(in, sec, a.Key, terms.Seq(a.N), left)
	return true
}

// takeAndRecord issues numbers and atomically records the request ID, if there is one.
func (a *Ask) takeAndRecord(cell arena.Cell) (first, left terms.Seq, r arena.TakeResult, fail *status.Failure) {
	if !a.holdsIDLock() {
		first, left, r = cell.Take(uint64(a.N))
		return first, left, r, nil
	}
	first, left, r, err := a.token.Take(cell, a.token.Now())
	return first, left, r, sections.ArenaFailure(err)
}

// mayTake reports whether numbers may be issued. A request with an ID must first hold the exclusive
// right to execute that ID.
func (a *Ask) mayTake() bool { return a.ID == nil || a.holdsIDLock() }

func (a *Ask) answered() bool { return a.Err != nil || a.First != 0 }
