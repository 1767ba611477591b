package issue

// In an exact space the stores issue the numbers, and this node only relays. Any node of the Set can
// therefore serve any key, without a lease. An allocation is one OpAlloc, which always has a request
// ID: the caller's, or one made here. The stores look that ID up before anything else, so sending an
// allocation again issues no second number for as long as they keep the ID.
//
// When the leader changes, an item does not notice, and stays in committing. The queue
// (storelink/sender.go) sends every unanswered operation again, to the new leader and with the same
// ID. If the old leader had committed it, the reply has those numbers; otherwise it has new ones. If
// there is no reply by the caller's deadline, expireCommit decides.

import (
	"cmp"
	"errors"
	"math"
	"sync/atomic"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/requestid"
	"github.com/seqsvr/seqsvr/allocsvr/sections"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// refusedPause is the delay before retrying an operation that the stores rejected temporarily.
const refusedPause = 5 * time.Millisecond

var (
	errInDoubt = &status.Failure{Code: seqpb.Code_CODE_UNKNOWN_RESULT, Message: "the stores did not confirm the allocation in time: retry with the same request ID"}
	errEvicted = &status.Failure{Code: seqpb.Code_CODE_REQUEST_ID_EXPIRED, Message: "the stores no longer keep generated request IDs as old as this one"}
)

// A commit is one allocation in the queue to the stores. The queue's goroutine sets res and err, and
// then closes done.
type commit struct {
	key  terms.Key
	id   [IDBytes]byte
	n    uint32
	sent attempts
	res  state.OpResult
	err  error
	done chan struct{}
}

// attempts is the state of a commit in the queue: never sent, sent a number of times, or withdrawn.
// The queue's goroutine and the item's race to change it, so a commit that is withdrawn as never sent
// will never be.
type attempts struct {
	// n is the number of attempts, and negative once the commit is withdrawn.
	n atomic.Int32
}

// withdrawn is so low that the attempts that the queue still begins leave it negative.
const withdrawn = math.MinInt32

// begin counts an attempt. It returns false if the commit is withdrawn, and must not be sent.
func (a *attempts) begin() bool { return a.n.Add(1) > 0 }

// count returns the number of attempts, or 0 once the commit is withdrawn.
func (a *attempts) count() int32 { return max(a.n.Load(), 0) }

// withdraw cancels a commit that was never sent, and reports whether it did. If force is true, it also
// prevents retries of one that was sent.
func (a *attempts) withdraw(force bool) (neverSent bool) {
	if force {
		return a.n.Swap(withdrawn) == 0
	}
	return a.n.CompareAndSwap(0, withdrawn)
}

// Fill implements storelink.Item. Every attempt has the same request ID. It returns false if the
// commit was withdrawn.
func (c *commit) Fill(op *state.Op) bool {
	*op = state.Op{Kind: state.OpAlloc, Key: c.key, Step: terms.Seq(c.n), ID: c.id}
	return c.sent.begin()
}

// Done implements storelink.Item.
func (c *commit) Done(res state.OpResult, err error) {
	c.res, c.err = res, err
	close(c.done)
}

// inDoubt reports whether a commit that has ended may have issued numbers that its result does not
// show. An attempt without a reply may have been applied. A later refusal normally rules that out,
// but not if the stores may have evicted the request ID, or are closed and may have lost it with
// their data.
func (c *commit) inDoubt() bool {
	sent := c.sent.count()
	if c.err != nil {
		return sent > 0
	}
	return (c.res.Refusal == state.RefusedClosed || c.res.Refusal == state.RefusedEvicted) && sent > 1
}

// pollExact routes an item that the stores must answer. Usually that queues its commit.
func (c *Cold) pollExact(a *Ask, it *item) {
	s, t := c.s, c.s.cfg.Table
	task := s.ownerTaskFor(a, it)
	setClosed, dropped := t.Closed(), t.Spaces().Dropped(a.Key)
	switch {
	case dropped != nil:
		it.fail(a, dropped)
	case !t.Ranges().Has(a.Key) || (task != noTask && !t.Serves(a.Key)):
		s.findOwner(a, it)
	case setClosed != nil:
		it.fail(a, setClosed)
	case s.cfg.Leaving() && !t.Serves(a.Key):
		it.fail(a, sections.ErrStopping)
	case task == searchCache:
		c.searchCache(a, it)
	case task == releaseKey:
		c.releaseKey(a, it)
	default:
		c.addCommit(a, it)
	}
}

// findOwner handles an item that needs another Set, or its key's owner. The item fails with a
// redirect, or waits until the owner is known.
func (s *Issuer) findOwner(a *Ask, it *item) {
	it.switching.held = false // If the key is still held, the stores will say it again.
	epoch, obstacle, fail := s.cfg.Table.Here(a.Key)
	switch {
	case fail != nil:
		it.fail(a, fail)
	case epoch != 0: // This node has just become the owner.
		it.wait = wait{state: runnable}
	default:
		it.wait = waitFor(obstacle)
	}
}

// addCommit moves an item to committing. The poll sends the commit at its end.
func (c *Cold) addCommit(a *Ask, it *item) {
	op := &commit{key: a.Key, n: a.N, done: make(chan struct{})}
	if a.ID != nil {
		op.id = *a.ID
	} else {
		op.id = c.s.ids.Next()
	}
	c.commits = append(c.commits, op)
	it.wait = wait{state: committing, end: op.done, commit: op}
}

// readCommit moves an item out of committing, once its commit has ended. It is the only source of
// new numbers in an exact space, so none is returned before it is durable.
//
// A refusal covers all attempts, so the item can be routed again, even with a new ID. The stores would
// have found the ID of an attempt that succeeded, or said that they may have evicted it (inDoubt).
// They reject an attempt that arrives later: by its batch number within a session, and otherwise
// because this node registers a new session only once the stores no longer accept its old one.
func (s *Issuer) readCommit(a *Ask, it *item) {
	op := it.commit
	if op.inDoubt() {
		it.fail(a, errInDoubt)
		return
	}
	if op.err != nil { // It was never sent.
		var fail *status.Failure
		if !errors.As(op.err, &fail) {
			fail = sections.ErrStopping
		}
		it.fail(a, fail)
		return
	}
	switch op.res.Refusal {
	case state.OK:
		s.answerFromCommit(a, &op.res)
		a.unlockID() // The stores have recorded it.
		it.finish()
	case state.RefusedHeld:
		it.refusedAsHeld()
	case state.RefusedKind:
		s.refusedAsOrdinary(it)
	case state.RefusedRange, state.RefusedFrozen:
		it.wait = pauseFor(refusedPause, sections.ErrMoving)
	case state.RefusedEvicted:
		if a.ID != nil {
			it.fail(a, errEvicted)
		} else { // This node made the ID up, and sent it only once. The next commit gets a new one.
			it.wait = wait{state: runnable}
		}
	default:
		it.fail(a, s.refusalFailure(a, &op.res))
	}
}

func (s *Issuer) answerFromCommit(a *Ask, res *state.OpResult) {
	t := s.cfg.Table
	a.Result = Result{First: res.Floor + 1, Count: a.N, GapFrom: res.GapFrom, GapTo: res.GapTo}
	if a.ID != nil {
		a.Replayed = res.Replayed
		// Deduplication is guaranteed only from the latest of these start times.
		a.Since = max(a.Since, s.cfg.Store.RequestsSince(), t.Spaces().EverExact(a.Key).RequestsSinceMS())
	}
	t.Committed(a.N, res.GapTo != 0)
}

// refusalFailure explains a refusal that this node cannot overcome by waiting.
func (s *Issuer) refusalFailure(a *Ask, res *state.OpResult) *status.Failure {
	switch res.Refusal {
	case state.RefusedClosed:
		return cmp.Or(s.cfg.Table.Closed(), status.Refusef(seqpb.Code_CODE_NOT_READY, "the Set is closed: seqctl status says why"))
	case state.RefusedExhausted:
		return sections.ErrExhausted
	case state.RefusedCount:
		return status.Refusef(seqpb.Code_CODE_INVALID_ARGUMENT, "%v", &requestid.MismatchError{Was: uint32(res.Bound - res.Floor), Want: a.N})
	}
	return status.Refusef(seqpb.Code_CODE_INVALID_ARGUMENT, "the store group refuses the key: %v", res.Refusal)
}

// expireCommit handles an item in committing whose caller has timed out or is gone. It reports a plain
// timeout only if the stores cannot have issued numbers. Otherwise the item keeps waiting for the real
// outcome or, if force is set, fails with UNKNOWN_RESULT.
func (s *Issuer) expireCommit(a *Ask, it *item, why error, force bool) {
	if notify.Closed(it.end) {
		s.readCommit(a, it)
		if it.state != finished {
			it.fail(a, s.timeoutFailure(it.onTimeout, why))
		}
		return
	}
	neverSent := it.commit.sent.withdraw(force)
	switch {
	case neverSent:
		it.fail(a, s.timeoutFailure(nil, why))
	case force:
		it.fail(a, errInDoubt)
	}
}
