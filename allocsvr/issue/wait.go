package issue

// Allocations, reads and advances wait in the same way. Each is a request: a list of items, whose
// states cold.go describes, and a job that polls them.
//
//	begin   polls once. Most reads end here.
//	wakeAt  says when the request needs attention at the latest.
//	sleep   blocks until then, or until an event.
//	step    expires the request, or polls it if an item's wait is over.
//
// The last three repeat until no item is left. One goroutine repeats them for all allocations
// (waiters.go). A read or an advance repeats them in its caller's goroutine (run), because a read
// blocks on the stores while it polls.
//
// No wake-up is lost, because the channel for news is always fetched before the poll that it follows.

import (
	"cmp"
	"context"
	"time"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
)

const (
	// handOverWait is how long a call waits during a section handover, so that its error can name the
	// new owner.
	handOverWait = 250 * time.Millisecond
	// pollPause is the polling interval for events that have no signal.
	pollPause = 2 * time.Millisecond
	// keysPerWaitSlot is the number of keys that count as one additional request against MaxInFlight.
	keysPerWaitSlot = 64
)

// A job is the part of a request that depends on its kind.
type job interface {
	// poll answers the items that it can and removes them from todo. It gives the others their wait.
	poll(now time.Time)
	// fail answers the item with the given index in the request. The caller removes it from todo.
	fail(at int, why *status.Failure)
	// expire fails the items of a request that has timed out or was canceled. It may keep some waiting,
	// unless force is set.
	expire(why error, force bool)
}

// A request is a call that may have to wait.
type request struct {
	s   *Issuer
	job job
	// todo holds the unanswered items.
	todo []item
	// news is closed by the first change of sections, routes or the lease since the last poll began.
	news <-chan struct{}

	// handOver <= deadline <= giveUp. The caller's timeout ends at deadline. An item in awaitingOwner
	// fails earlier, at handOver, which leaves the caller time to try another node. An item whose commit
	// was sent may wait until giveUp.
	handOver, deadline, giveUp time.Time
}

func newItems(indexes []int, key func(i int) terms.Key) []item {
	todo := make([]item, len(indexes))
	for j, i := range indexes {
		todo[j] = item{at: i, key: key(i)}
	}
	return todo
}

// begin polls a new request. With a timeout of 0, it does not wait for a reservation, which goes on
// so that its retry can succeed. Its commits are left to expire at the next step.
func (r *request) begin(s *Issuer, j job, todo []item, timeout time.Duration) {
	now := time.Now()
	*r = request{
		s: s, job: j, todo: todo,
		news:     s.cfg.News(),
		handOver: now.Add(min(handOverWait, timeout/2)),
		deadline: now.Add(timeout),
		giveUp:   now.Add(max(timeout, s.cfg.MaxWait)),
	}
	j.poll(now)
	if timeout <= 0 {
		r.failWaiting(func(it *item) *status.Failure { return cmp.Or(it.onTimeout, errReserving) })
	}
}

// step does what is due. It never polls for a caller that has timed out or is gone, because nobody
// would receive the numbers. news must have been fetched before the call, and gone is the reason why
// the caller has left, or nil.
func (r *request) step(now time.Time, news <-chan struct{}, gone error) {
	if gone == nil && r.s.stopping() {
		gone = context.Canceled
	}
	switch {
	case !now.Before(r.deadline):
		force := gone != nil || !now.Before(r.giveUp)
		r.job.expire(context.DeadlineExceeded, force)
	case gone != nil:
		r.job.expire(gone, true)
	case r.due(now):
		r.news = news
		r.job.poll(now)
	}
}

// due reports whether the wait of any item is over.
func (r *request) due(now time.Time) bool {
	for i := range r.todo {
		it := &r.todo[i]
		if it.state == runnable || notify.Closed(it.end) {
			return true
		}
		if it.onStores() {
			continue
		}
		at := r.pollAt(it)
		if notify.Closed(r.news) || (!at.IsZero() && !now.Before(at)) {
			return true
		}
	}
	return false
}

// pollAt returns the time at which an item's wait is over without any event, or zero if there is none.
func (r *request) pollAt(it *item) time.Time {
	if it.state == awaitingOwner {
		return r.handOver
	}
	return it.until
}

// wakeAt returns when step must run next if no event comes first.
func (r *request) wakeAt(now time.Time) time.Time {
	next := r.deadline
	if !now.Before(next) {
		next = r.giveUp
	}
	for i := range r.todo {
		it := &r.todo[i]
		if it.state == runnable || notify.Closed(it.end) {
			return now
		}
		at := r.pollAt(it)
		if it.state == duplicate { // Nothing signals the end of the original request.
			at = now.Add(pollPause)
		}
		if !at.IsZero() && at.Before(next) {
			next = at
		}
	}
	return next
}

// sleep blocks until the timer or one of the events fires, or the node stops. A nil event never fires.
func (s *Issuer) sleep(timer *time.Timer, wake, news, committed <-chan struct{}) {
	select {
	case <-timer.C:
	case <-wake:
	case <-news:
	case <-committed:
	case <-s.cfg.Stopping:
	}
}

// run completes a request in the caller's goroutine. Of the operations in flight it watches only
// the last, so the job must be content to wait for all of them.
func (r *request) run(ctx context.Context) {
	if len(r.todo) == 0 {
		return
	}
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	news := r.news
	for len(r.todo) > 0 {
		// Read this before wakeAt, which notices an operation that ends in between.
		end := r.lastInFlight()
		now := time.Now()
		timer.Reset(r.wakeAt(now).Sub(now))
		r.s.sleep(timer, ctx.Done(), news, end)
		news = r.s.cfg.News()
		r.step(time.Now(), news, ctx.Err())
	}
}

// lastInFlight returns the end of the last operation that an item still waits for, or nil.
func (r *request) lastInFlight() <-chan struct{} {
	for i := len(r.todo) - 1; i >= 0; i-- {
		if r.todo[i].inFlight() {
			return r.todo[i].end
		}
	}
	return nil
}

// handOverLate reports whether an item has waited for its section's new owner as long as it may.
func (r *request) handOverLate(it *item, now time.Time) bool {
	return it.state == awaitingOwner && !now.Before(r.handOver)
}

// failWaiting fails the items for which why returns a failure. It spares those in committing, because
// the stores may still issue their numbers.
func (r *request) failWaiting(why func(*item) *status.Failure) {
	waiting := r.todo[:0]
	for i := range r.todo {
		it := &r.todo[i]
		fail := why(it)
		if fail == nil || it.state == committing {
			waiting = append(waiting, *it)
		} else {
			r.job.fail(it.at, fail)
		}
	}
	r.todo = waiting
}

// failLateHandOvers fails the items that have waited too long for their section's new owner.
func (r *request) failLateHandOvers(now time.Time) {
	r.failWaiting(func(it *item) *status.Failure {
		if r.handOverLate(it, now) {
			return it.onTimeout
		}
		return nil
	})
}

// timeOut fails the items of a request whose caller has timed out or is gone.
func (r *request) timeOut(why error) {
	r.failWaiting(func(it *item) *status.Failure { return r.s.timeoutFailure(it.onTimeout, why) })
}

// enter adds a request to the waiting count. It returns false if too many requests are waiting;
// otherwise the caller must call leave later.
func (s *Issuer) enter(keys int) bool { return s.enterUpTo(s.cfg.MaxInFlight, keys) }

// enterRead is enter for a read. Reads may fill only half of the room, so that they never crowd out
// allocations.
func (s *Issuer) enterRead(keys int) bool { return s.enterUpTo((s.cfg.MaxInFlight+1)/2, keys) }

func (s *Issuer) enterUpTo(limit, keys int) bool {
	waiting := s.cfg.Count.Waiting.Add(s.weight(keys))
	if waiting <= int64(limit) {
		return true
	}
	s.leave(keys)
	s.cfg.Count.Busy.Add(1)
	return false
}

func (s *Issuer) leave(keys int) { s.cfg.Count.Waiting.Add(-s.weight(keys)) }

// weight returns how much a request counts against MaxInFlight. It is capped so that even the
// largest request can be admitted.
func (s *Issuer) weight(keys int) int64 {
	return int64(min(1+keys/keysPerWaitSlot, max(1, s.cfg.MaxInFlight/8)))
}

func (s *Issuer) stopping() bool { return notify.Closed(s.cfg.Stopping) }
