package client

import (
	"errors"
	"math"
	"time"

	"github.com/seqsvr/seqsvr/internal/backoff"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/router"
)

// codeBounced means that the client dequeued an operation before sending it. Servers never use this
// code.
const codeBounced seqpb.Code = -1

const (
	// redirectsMax is how many redirects are followed without back-off.
	redirectsMax = 3
	// deniedMax is how many NOT_OWNER replies for one key make the client replace the Set map and the
	// routes of the key's Set, even with an older version. Without this, the client would keep stale
	// routes after a rollback.
	deniedMax = 8
)

type outcome struct {
	code       seqpb.Code
	idempotent bool
	// elsewhere is true if the client knows that another node owns the key.
	elsewhere bool
	redirects int
}

type step uint8

const (
	stepFail step = iota
	stepNow
	stepWait
)

// decide returns whether and when to retry a failed attempt, and whether to refresh the routes. If
// the server rejected the request, nothing was allocated, so a retry is safe. If the outcome is
// unknown, only reads and calls with a request ID are retried.
func decide(o outcome) (s step, refresh bool) {
	switch o.code {
	case codeBounced:
		return stepNow, false
	case seqpb.Code_CODE_NOT_OWNER, seqpb.Code_CODE_STALE_EPOCH, seqpb.Code_CODE_LEASE_EXPIRED, seqpb.Code_CODE_UNAVAILABLE:
		if o.elsewhere && o.redirects < redirectsMax {
			return stepNow, false
		}
		return stepWait, true
	case seqpb.Code_CODE_BUSY, seqpb.Code_CODE_NOT_READY:
		return stepWait, false
	case seqpb.Code_CODE_UNKNOWN_RESULT:
		if o.idempotent {
			return stepWait, true
		}
	}
	return stepFail, false
}

// backoffs has the retry delays for each failure code. The maximum for an unreachable node is low, because
// a killed process restarts in about 200 ms.
var backoffs = map[seqpb.Code]backoff.Policy{
	seqpb.Code_CODE_NOT_OWNER:      {First: 2 * time.Millisecond, Longest: 100 * time.Millisecond},
	seqpb.Code_CODE_STALE_EPOCH:    {First: 2 * time.Millisecond, Longest: 100 * time.Millisecond},
	seqpb.Code_CODE_LEASE_EXPIRED:  {First: 5 * time.Millisecond, Longest: 100 * time.Millisecond},
	seqpb.Code_CODE_BUSY:           {First: 5 * time.Millisecond, Longest: 250 * time.Millisecond},
	seqpb.Code_CODE_NOT_READY:      {First: 5 * time.Millisecond, Longest: 100 * time.Millisecond},
	seqpb.Code_CODE_UNKNOWN_RESULT: {First: 5 * time.Millisecond, Longest: 50 * time.Millisecond},
	seqpb.Code_CODE_UNAVAILABLE:    {First: 5 * time.Millisecond, Longest: 50 * time.Millisecond},
}

// delay returns the back-off before the next retry. waits counts the earlier back-offs. jitter, in
// [0, 1), scales the delay to between 50% and 100%, which spreads out retries.
func delay(code seqpb.Code, waits int, jitter float64) time.Duration {
	return backoffs[code].DelayWith(waits, jitter)
}

// needsBudget reports whether a failure means that a node is too busy or too slow. The retry budget must
// then pay for a prompt retry.
func needsBudget(code seqpb.Code) bool {
	return code == seqpb.Code_CODE_BUSY || code == seqpb.Code_CODE_UNKNOWN_RESULT
}

// longBackoff returns the back-off before a retry for which the retry budget has not paid.
func longBackoff(jitter float64) time.Duration {
	return delay(seqpb.Code_CODE_BUSY, math.MaxInt, jitter)
}

// retryRound is shared by the operations of a call that fail together, so that they are retried together.
type retryRound struct {
	// at is zero until an operation has failed.
	at     time.Time
	jitter float64
}

// retryAt returns when to retry a failed operation. If the node is busy or slow and the retry budget is
// spent, the retry follows a long back-off, except for one urgent retry per operation.
func (k *call) retryAt(o *op, overBudget bool) time.Time {
	r := &k.round
	if r.at.IsZero() {
		*r = retryRound{at: time.Now(), jitter: k.c.opts.rand.float()}
	}
	if overBudget {
		afterLongBackoff := r.at.Add(longBackoff(r.jitter))
		// If the key may already have a number, only a retry can bring that number to the caller. That retry is
		// urgent if the long back-off would leave too little time for it.
		urgent := o.maybeAllocated && !o.usedUrgentRetry && k.deadline.Sub(afterLongBackoff) < serverWaitMax
		if !urgent {
			return afterLongBackoff
		}
		o.usedUrgentRetry = true
	}
	return r.at.Add(delay(o.code, o.waits, r.jitter))
}

// waitsForRoutes reports whether a new route table may resolve the failure. If so, a new table ends
// the back-off early.
func waitsForRoutes(code seqpb.Code) bool { return code != seqpb.Code_CODE_BUSY }

// A hint is a redirect: a node that rejects a key uses it to name the key's owner.
type hint struct {
	// owner is the redirect's target address, or "" if there is no redirect.
	owner string
	// The key's Set and ownership version, according to the redirect. Versions from different Sets
	// cannot be compared.
	set   string
	epoch terms.Epoch
	// The route table entry that this redirect overrides, if the two name different Sets. The
	// redirect expires when that entry changes.
	over      string
	overEpoch terms.Epoch
}

func (h *hint) supersedes(r *router.Route) bool {
	if h.owner == "" {
		return false
	}
	if h.set == r.Set {
		return h.epoch > r.Epoch
	}
	return h.over == r.Set && h.overEpoch == r.Epoch
}

// relativeTo lets a redirect override a route that is clearly wrong, even if the redirect is not
// newer. A route is clearly wrong if it names no node, or the node that just rejected the key.
func (h hint) relativeTo(r *router.Route, askedSet, asked string) hint {
	if h.set == "" {
		h.set = askedSet
	}
	corrects := r.Owner.Addr == asked || !r.Owned()
	switch {
	case h.set != r.Set && corrects:
		h.over, h.overEpoch = r.Set, r.Epoch
	case h.set == r.Set && corrects && (h.epoch == 0 || h.epoch == r.Epoch):
		h.epoch = r.Epoch + 1
	}
	return h
}

// route returns the address for the next attempt. It prefers a redirect that is newer
// than the route table, and returns "" if the key has no owner.
func (o *attempt) route(r *router.Route) string {
	o.set, o.epoch = r.Set, r.Epoch
	if o.hint.supersedes(r) {
		o.set, o.epoch = o.hint.set, o.hint.epoch
		return o.hint.owner
	}
	return r.Owner.Addr
}

// recordFailure reports whether a failed attempt revealed that another node owns the key.
func (rs *routes) recordFailure(o *attempt, id terms.Key, olderID bool, r *reply) (elsewhere bool) {
	if o.exact && o.node != nil {
		rs.avoidIfFailed(o.set, o.node.addr, r.code)
	}
	switch r.code {
	case codeBounced, seqpb.Code_CODE_BUSY, seqpb.Code_CODE_NOT_READY:
		return false
	}
	asked := o.node.addr
	route, _, err := rs.lookup(rs.hub.Load(), id, olderID)
	if err != nil {
		return false
	}
	if r.code == seqpb.Code_CODE_NOT_OWNER {
		o.denied++
		if o.denied >= deniedMax {
			o.denied = 0
			rs.doubt(o.set)
		}
	}
	o.hint = hint{}
	if r.hint.owner != "" && r.hint.owner != asked {
		if h := r.hint.relativeTo(&route, o.set, asked); h.supersedes(&route) {
			o.hint = h
			return true
		}
	}
	return route.Owned() && route.Owner.Addr != asked
}

// strandedAfter is how long the client still waits for a node's reply after the key has moved to
// another node. It is short, because a live former owner rejects calls immediately.
const strandedAfter = 500 * time.Millisecond

var (
	errTooLate  = errors.New("the last attempt was not sent, because the Set is overloaded and would answer too late")
	errNoAnswer = errors.New("no answer yet")
	errStranded = errors.New("the node lost ownership of the key after the request was sent")
)

// wake handles a call's expired timers. It resubmits the operations whose back-off has ended, and
// gives up on requests that are stuck on a key's former owner. Such requests are retried if they
// are idempotent, and otherwise fail.
func (k *call) wake() {
	now := time.Now()
	k.endBackoffs(func(o *op) bool { return !o.due.After(now) })
	if k.strandedAt.IsZero() || k.strandedAt.After(now) {
		return
	}
	k.strandedAt = time.Time{}
	for _, o := range k.outstanding {
		if o == nil || o.moved.IsZero() {
			continue
		}
		if until := o.moved.Add(strandedAfter); until.After(now) {
			k.scheduleStrandedCheck(until)
			continue
		}
		k.leave(o)
		if o.idempotent() {
			k.ready = append(k.ready, o.clone())
		} else {
			k.fail(o, errStranded)
		}
	}
}

// endBackoffs makes some of the delayed operations ready.
func (k *call) endBackoffs(ends func(*op) bool) {
	rest := k.delayed[:0]
	for _, o := range k.delayed {
		if ends(o) {
			k.ready = append(k.ready, o)
		} else {
			rest = append(rest, o)
		}
	}
	k.delayed = rest
}

// reroute applies a new route table to a call. It immediately retries the operations that were
// waiting for new routes, and the reads that are in flight to a key's former owner.
//
// For an allocation in flight to a former owner, it waits a little (strandedAfter), because the
// reply usually still arrives. An immediate retry could allocate twice, since the new owner may not
// know the request ID yet.
func (k *call) reroute(t *router.Table) {
	if t.Map.Version != k.seen.Map.Version {
		k.flushBacklogs()
	}
	k.seen = t
	k.endBackoffs(func(o *op) bool { return waitsForRoutes(o.code) })
	for _, o := range k.outstanding {
		if o == nil || !o.claimed.Load() {
			continue
		}
		r, _, err := k.c.routes.lookupOp(t, o)
		ownerChanged := err == nil && r.Owned() && r.Owner.Addr != o.node.addr && !o.hint.supersedes(&r)
		switch {
		case o.exact || !ownerChanged, k.unbatched != nil: // Any node serves an exact space.
			o.moved = time.Time{}
		case o.method.reads():
			k.leave(o)
			k.ready = append(k.ready, o.clone())
		case o.moved.IsZero():
			o.moved = time.Now()
			k.scheduleStrandedCheck(o.moved.Add(strandedAfter))
		}
	}
}

func (k *call) scheduleStrandedCheck(at time.Time) {
	if k.strandedAt.IsZero() || at.Before(k.strandedAt) {
		k.strandedAt = at
	}
}

// abandon ends the call, and fails all unfinished ops without waiting for their replies.
func (k *call) abandon(why error) {
	k.collect()
	for i := 0; i < len(k.outstanding) && k.numOutstanding > 0; i++ {
		if o := k.outstanding[i]; o != nil {
			k.leave(o)
			k.fail(o, why)
		}
	}
	k.flushBacklogs()
	k.unparkAll()
	for _, o := range append(k.ready, k.delayed...) {
		k.fail(o, why)
	}
	k.ready, k.delayed = k.ready[:0], k.delayed[:0]
}

func (k *call) flushBacklogs() {
	for i := range k.backlogs {
		c := &k.backlogs[i]
		k.ready = append(k.ready, c.held...)
		c.held = nil
	}
}
