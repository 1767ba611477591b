package issue

import (
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/arena"
	"github.com/seqsvr/seqsvr/allocsvr/requestid"
	"github.com/seqsvr/seqsvr/allocsvr/sections"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
)

const (
	// scarceQuota is the maximum number of range reservations that one request may have in flight
	// while memory is short. The limit leaves memory for other requests.
	scarceQuota = 256
	// evictionPause is the interval at which a request polls for free arena space.
	evictionPause = 5 * time.Millisecond
)

// A quota limits the range reservations of one poll.
type quota struct {
	left int
	// last is the wait of the last item that used the quota. The items beyond the quota follow it.
	last      wait
	arenaFull bool
}

func (s *Issuer) newQuota(items int) quota {
	if s.cfg.Count.Crowded.Load() > 0 {
		return quota{left: scarceQuota}
	}
	return quota{left: items}
}

// pollOrdinary routes an item in an ordinary space, within the quota.
func (s *Issuer) pollOrdinary(a *Ask, it *item, q *quota) {
	if !it.inFlight() {
		// An item whose reservation has ended has its memory, and one for another node needs none.
		if q.left <= 0 && it.state != reserving && s.cfg.Table.Serves(it.key) {
			it.wait = q.last.follower()
			return
		}
		s.takeOrReserve(a, it)
	}
	switch it.state {
	case awaitingMemory: // The arena has no space for the remaining keys either.
		*q = quota{last: it.wait, arenaFull: true}
	case reserving:
		q.left--
		q.last = it.wait
	}
}

// takeOrReserve answers an item from the deduplication cache or from reserved numbers, and otherwise
// asks for a reservation. An item with a request ID takes numbers only while it holds that ID's lock,
// so two copies of one request cannot both get numbers.
func (s *Issuer) takeOrReserve(a *Ask, it *item) {
	s.cfg.Count.ColdLooks.Add(1)
	if !a.mayTake() && s.cfg.Table.Serves(a.Key) {
		was := s.lookUpID(a)
		switch {
		case a.answered():
			it.finish()
			return
		case was.Kind == requestid.Hit:
			it.wait = s.startReplay(a.Key, was.First)
			return
		case was.Kind == requestid.Busy:
			it.wait = wait{state: duplicate, end: was.Original, onTimeout: errDuplicateInFlight}
			return
		case s.switchedMeanwhile(a):
			it.wait = wait{state: runnable}
			return
		}
	}
	if a.mayTake() {
		answered := s.takeReserved(a)
		if answered {
			it.finish()
			return
		}
	}
	obstacle, fail := s.cfg.Table.Acquire(a.Key, terms.Seq(a.N), it.reservation)
	switch {
	case fail != nil:
		it.fail(a, fail)
	case obstacle.Room && s.cfg.MakeRoom == nil:
		it.fail(a, obstacle.Late)
	case obstacle.Room:
		obstacle.Until = time.Now().Add(s.cfg.Jitter(evictionPause))
		it.wait = waitFor(obstacle)
	default:
		it.wait = waitFor(obstacle)
	}
}

// takeReserved issues reserved numbers to an item. It repeats the checks of AllocReady, inside the
// guard, because the section and the lease may have been lost while the item waited. If numbers were
// skipped just before the issued ones, the result reports that gap.
func (s *Issuer) takeReserved(a *Ask) (answered bool) {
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
	answered = s.take(in, s.cfg.Table.Of(a.Key), a, cell)
	if answered {
		return true
	}
	return s.takeAfterGap(in, a, cell)
}

// takeAfterGap issues the first numbers of a reservation that follows a gap, and reports that gap. Such
// a reservation is withheld from take, under whose conditions this must be called.
func (s *Issuer) takeAfterGap(in arena.Token, a *Ask, cell arena.Cell) (answered bool) {
	first, gap, fail := s.cfg.Table.TakeFirst(in, a.Key, terms.Seq(a.N), func(floor, bound terms.Seq) (terms.Seq, *status.Failure) {
		return a.reserveTakeAndRecord(cell, floor, bound)
	})
	switch {
	case fail != nil:
		a.Fail(fail)
	case first != 0:
		a.Result = Result{First: first, Count: a.N, GapFrom: gap.From, GapTo: gap.To}
		s.watches.issued(a)
	default:
		return false
	}
	return true
}

// reserveTakeAndRecord initializes a counter with its first reserved range and issues a.N numbers.
// It saves the request ID, if there is one, in the same atomic step.
func (a *Ask) reserveTakeAndRecord(cell arena.Cell, floor, bound terms.Seq) (first terms.Seq, fail *status.Failure) {
	if !a.holdsIDLock() {
		return cell.ReserveTake(floor, bound, uint64(a.N)), nil
	}
	first, err := a.token.ReserveTake(cell, floor, bound, a.token.Now())
	return first, sections.ArenaFailure(err)
}
