package issue

import (
	"context"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/sections"
	"github.com/seqsvr/seqsvr/internal/admission"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Advance is a request to increase a key's counter to at least To, together with its result.
type Advance struct {
	Key terms.Key
	To  terms.Seq
	// IfNone applies the request only if the key has no number yet. The check and the update are
	// atomic.
	IfNone bool
	// Issued means that another system issued the numbers up to To, so they are not reported as a
	// gap. See seqpb.AdvanceRequest.
	Issued bool
	// Before is the counter's value before the call, and Now is its value afterward.
	Before, Now terms.Seq
	Err         error
	// Presence.Exists(Before) reports whether the key existed before the call.
	Presence terms.Presence

	begun *sections.Advance // the operation in flight, if any
	// direct is true if the last attempt went directly to the stores, as it may in an exact space. The
	// next attempt then goes through the key's owner.
	direct bool
}

// advancePause is the retry interval while a counter cannot be advanced yet.
const advancePause = 10 * time.Millisecond

var errBulkLate = status.Refusef(seqpb.Code_CODE_BUSY, "the stores are busy with other work, and the key was not advanced: try again")

// Advance increases counters and never lowers one. The operation is idempotent.
func (s *Issuer) Advance(ctx context.Context, asks []Advance, timeout time.Duration) {
	admitted := s.enter(len(asks))
	if !admitted {
		for i := range asks {
			asks[i].fail(status.ErrTooManyWaiting)
		}
		return
	}
	defer s.leave(len(asks))
	if len(asks) < admission.AdvanceKeys {
		s.advanceTogether(ctx, asks, timeout, func() {})
		return
	}
	deadline := time.Now().Add(timeout)
	inTime, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	for len(asks) > 0 {
		piece, err := s.cfg.Table.Throttle().Enter(inTime, len(asks))
		if err != nil {
			break
		}
		s.advanceTogether(ctx, asks[:piece.Keys], max(0, time.Until(deadline)), sync.OnceFunc(piece.Done))
		asks = asks[piece.Keys:]
		if inTime.Err() != nil {
			break
		}
	}
	for i := range asks {
		asks[i].fail(errBulkLate)
	}
}

// advanceTogether sends all keys to the stores at once, and waits for their results.
func (s *Issuer) advanceTogether(ctx context.Context, asks []Advance, timeout time.Duration, storesDone func()) {
	defer storesDone()
	todo := make([]item, len(asks))
	for i := range asks {
		todo[i] = item{at: i, key: asks[i].Key}
	}
	j := &advanceJob{asks: asks, storesDone: storesDone}
	j.begin(s, j, todo, timeout)
	j.run(ctx)
}

// advanceJob is a request of advances.
type advanceJob struct {
	request
	asks []Advance
	// storesDone is called whenever the job has nothing to send. Keys that wait for a migration or a
	// handover must not hold up other bulk work.
	storesDone func()
}

// poll implements job. It does nothing while an operation is in flight. If one ended in the middle of
// a poll, a later advance of its key could start before an earlier one.
func (j *advanceJob) poll(now time.Time) {
	if end := j.lastInFlight(); end != nil {
		for i := range j.todo {
			it := &j.todo[i]
			if !it.inFlight() {
				it.wait = wait{state: blocked, end: end, onTimeout: it.onTimeout}
			}
		}
		return
	}
	var send []*sections.Advance
	waiting := j.todo[:0]
	for _, it := range j.todo {
		a := &j.asks[it.at]
		answered := a.settle()
		switch {
		case answered:
			continue
		case a.begun != nil: // An earlier call with this Advance has timed out.
			it.wait = blockedUntil(a.begun.End())
		default:
			it.wait = j.s.beginAdvance(a)
			if a.begun != nil {
				send = append(send, a.begun)
			}
		}
		if it.state != finished {
			waiting = append(waiting, it)
		}
	}
	j.todo = waiting
	if len(send) == 0 {
		j.storesDone()
	}
	j.s.cfg.Table.SendAdvances(send)
	j.failLateHandOvers(now)
}

// fail implements job.
func (j *advanceJob) fail(at int, why *status.Failure) { j.asks[at].fail(why) }

// expire implements job.
func (j *advanceJob) expire(why error, _ bool) { j.timeOut(why) }

// fail stops waiting for an advance. The given failure says that nothing has changed, so it applies
// only if no operation was applied or can still be.
func (a *Advance) fail(why *status.Failure) {
	answered := a.settle()
	switch {
	case answered:
	case a.begun != nil:
		a.Err = status.Refusef(seqpb.Code_CODE_UNKNOWN_RESULT, "the store group did not advance the key in time, but may still do so: retry")
	default:
		a.Err = why
	}
}

// beginAdvance answers the request immediately if it can, and otherwise tries to prepare a store
// operation in a.begun. It returns the item's next state.
func (s *Issuer) beginAdvance(a *Advance) wait {
	if dropped := s.cfg.Table.Spaces().Dropped(a.Key); dropped != nil {
		a.Err = dropped
		return wait{state: finished}
	}
	a.direct = !a.direct && s.cfg.Table.ServesExact(a.Key)
	if a.direct {
		return a.await(s.cfg.Table.AdvanceExact(a.Key, a.To, a.IfNone))
	}
	begun, obstacle, fail := s.cfg.Table.Advance(a.Key, a.To, a.IfNone)
	switch {
	case fail != nil:
		a.Err = fail
	case begun == nil:
		obstacle.Until = time.Now().Add(advancePause)
		return waitFor(obstacle)
	case !begun.Settled:
		return a.await(begun)
	case !s.cfg.Store.Alive(): // The answer came from memory, which is current only under a lease.
		a.Err = errLeaseExpired
	default:
		a.take(begun)
	}
	return wait{state: finished}
}

func (a *Advance) await(op *sections.Advance) wait {
	op.Issued = a.Issued
	a.begun = op
	return blockedUntil(op.End())
}

func (a *Advance) take(done *sections.Advance) {
	a.Before, a.Now = done.Before, done.Now
	a.Presence = terms.PresenceOf(done.Existed || done.Before > 0, done.Before)
}

// settle copies the result of a finished store operation into the request. It returns false if the
// operation is still running or must be retried.
func (a *Advance) settle() bool {
	if a.begun == nil || !notify.Closed(a.begun.End()) {
		return false
	}
	b := a.begun
	a.begun = nil
	if b.Fail != nil {
		a.Err = b.Fail
	} else if b.Settled {
		a.take(b)
	}
	return b.Fail != nil || b.Settled
}
