package client

import (
	"errors"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/router"
)

// codeBounced is the client's own: the op was taken back from a queue before it was sent.
const codeBounced seqpb.Code = -1

const (
	// redirectsMax is how many redirects are followed without back-off.
	redirectsMax = 3
	// deniedMax is how many times a key may be denied before the client doubts
	// that versions only grow, and fetches a table to replace its own.
	deniedMax = 8
)

// outcome is what decide looks at.
type outcome struct {
	code seqpb.Code
	// idempotent: doing it twice is harmless (a read, or a request id).
	idempotent bool
	// elsewhere: another node than the one that answered is now known to be the owner.
	elsewhere bool
	// redirects followed since the last back-off.
	redirects int
}

type step uint8

const (
	stepFail step = iota
	// stepNow: again at once.
	stepNow
	// stepWait: again after a back-off.
	stepWait
)

// decide says what to do after an attempt that failed, and whether the routes are to
// be doubted. A refusal, with whatever code, says that nothing was allocated, so asking
// again is safe. Where the result is unknown, only what is harmless twice is repeated.
// Attempts that nobody answers are for wake.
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

// backoff is how long to wait before an attempt, by what the last one failed
// with: it doubles from the first to the longest wait. A node that is not there
// is tried often: one that was killed is back after about 200 ms, and what is
// waited longer than that is added to it.
type backoff struct{ first, longest time.Duration }

var backoffs = map[seqpb.Code]backoff{
	seqpb.Code_CODE_NOT_OWNER:      {2 * time.Millisecond, 100 * time.Millisecond},
	seqpb.Code_CODE_STALE_EPOCH:    {2 * time.Millisecond, 100 * time.Millisecond},
	seqpb.Code_CODE_LEASE_EXPIRED:  {5 * time.Millisecond, 100 * time.Millisecond},
	seqpb.Code_CODE_BUSY:           {5 * time.Millisecond, 250 * time.Millisecond},
	seqpb.Code_CODE_NOT_READY:      {5 * time.Millisecond, 100 * time.Millisecond},
	seqpb.Code_CODE_UNKNOWN_RESULT: {5 * time.Millisecond, 50 * time.Millisecond},
	seqpb.Code_CODE_UNAVAILABLE:    {5 * time.Millisecond, 50 * time.Millisecond},
}

// delay is the wait after the waits-th back-off in a row, with jitter in [0, 1):
// between half and the whole of the doubling time, so that callers spread.
func delay(code seqpb.Code, waits int, jitter float64) time.Duration {
	b := backoffs[code]
	d := b.longest
	if waits < 16 && b.first<<waits < b.longest {
		d = b.first << waits
	}
	return d/2 + time.Duration(jitter*float64(d/2))
}

// waitsForRoutes tells whether a change of the routes may end the trouble, so
// that a back-off is cut short by one.
func waitsForRoutes(code seqpb.Code) bool { return code != seqpb.Code_CODE_BUSY }

// hint is an owner that a node named when it denied a key. Epochs are each Set's
// own, so they are compared within one Set only.
type hint struct {
	// owner is its address; "" for no hint.
	owner string
	// set is whose owner it is, and epoch that of its section.
	set   string
	epoch terms.Epoch
	// over is the Set that the table had the key in, and overEpoch its section's, if
	// that is another one: the key has left it, as its own owner said.
	over      string
	overEpoch terms.Epoch
}

// beats tells whether the hint is newer than a route.
func (h *hint) beats(r *router.Route) bool {
	if h.owner == "" {
		return false
	}
	if h.set == r.Set {
		return h.epoch > r.Epoch
	}
	return h.over == r.Set && h.overEpoch == r.Epoch
}

// taken is the hint of a node that was asked for a key, as it counts against the
// route. The node's word counts if it knows of a later epoch than the table, or
// if the table names the very node that says no, or nobody.
func (h hint) taken(r *router.Route, askedSet, asked string) hint {
	if h.set == "" {
		h.set = askedSet // a node that does not say means its own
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

// aim is the address to send to by a route, or by a hint that is newer; "" if there is no owner.
func (o *attempt) aim(r *router.Route) string {
	o.set, o.epoch = r.Set, r.Epoch
	if o.hint.beats(r) {
		o.set, o.epoch = o.hint.set, o.hint.epoch
		return o.hint.owner
	}
	return r.Owner.Addr
}

// doubt keeps what a failed attempt says of the owner, and tells whether
// another node than the one that was asked is now known to be it.
func (rs *routes) doubt(o *attempt, id terms.Key, callersID bool, r *reply) (elsewhere bool) {
	if o.exact && o.node != nil {
		rs.leaveFailed(o.set, o.node.addr, r.code)
	}
	switch r.code {
	case codeBounced, seqpb.Code_CODE_BUSY, seqpb.Code_CODE_NOT_READY:
		return false // nothing against the owner
	}
	asked := o.node.addr
	route, _, err := rs.lookup(rs.hub.Load(), id, callersID)
	if err != nil {
		return false
	}
	if r.code == seqpb.Code_CODE_NOT_OWNER {
		o.denied++
		if o.denied >= deniedMax {
			o.denied = 0
			rs.refreshReplacing()
		}
	}
	o.hint = hint{}
	if r.hint.owner != "" && r.hint.owner != asked {
		if h := r.hint.taken(&route, o.set, asked); h.beats(&route) {
			o.hint = h
			return true
		}
	}
	return route.Owned() && route.Owner.Addr != asked
}

// strandedAfter is how long an answer may take after the key has moved away
// from the node that was asked. A node that lives denies at once.
const strandedAfter = 500 * time.Millisecond

var (
	errNoAnswer = errors.New("no answer yet")
	errStranded = errors.New("the node lost ownership of the key after the request was sent")
)

// wake does what is due: delayed ops become ready, stranded ones are repeated or fail.
func (k *call) wake() {
	now := time.Now()
	rest := k.delayed[:0]
	for _, o := range k.delayed {
		if o.due.After(now) {
			rest = append(rest, o)
		} else {
			k.ready = append(k.ready, o)
		}
	}
	k.delayed = rest
	if k.strandedAt.IsZero() || k.strandedAt.After(now) {
		return
	}
	k.strandedAt = time.Time{}
	for _, o := range k.away {
		if o == nil || o.moved.IsZero() {
			continue
		}
		if until := o.moved.Add(strandedAfter); until.After(now) {
			k.lookForStranded(until)
			continue
		}
		switch {
		case !k.leave(o):
		case o.idempotent():
			k.ready = append(k.ready, o.again())
		default:
			k.fail(o, errStranded)
		}
	}
}

// arm sets the timer to the next thing that is due, or the deadline if the
// context has none. nil if there is no such thing.
func (k *call) arm() <-chan time.Time {
	if !k.ownTimer && len(k.delayed) == 0 && k.strandedAt.IsZero() {
		return nil
	}
	next := k.deadline
	for _, o := range k.delayed {
		if o.due.Before(next) {
			next = o.due
		}
	}
	if !k.strandedAt.IsZero() && k.strandedAt.Before(next) {
		next = k.strandedAt
	}
	if k.timer == nil {
		k.timer = time.NewTimer(time.Until(next))
	} else {
		k.timer.Reset(time.Until(next))
	}
	return k.timer.C
}

// reroute acts on a change of routes. It ends back-offs that waited for one.
// Of the ops that were sent to a node which has lost the key, it repeats reads
// elsewhere, and gives the others a time by which to come back. A request id
// changes nothing about that: in a planned move the answer is on its way, with
// a number that the next owner may not remember to have been given.
func (k *call) reroute(t *router.Table) {
	if t.Map.Version != k.seen.Map.Version {
		k.release() // their Sets may be others now
	}
	k.seen = t
	rest := k.delayed[:0]
	for _, o := range k.delayed {
		if waitsForRoutes(o.code) {
			k.ready = append(k.ready, o)
		} else {
			rest = append(rest, o)
		}
	}
	k.delayed = rest
	for _, o := range k.away {
		if o == nil || o.state.Load() != opSent {
			continue // one that is queued is taken back by its node
		}
		r, _, err := k.c.routes.lookupOp(t, o)
		switch {
		case o.exact, err != nil || !r.Owned() || r.Owner.Addr == o.node.addr || o.hint.beats(&r):
			o.moved = time.Time{}
		case o.method == methodCurrent:
			if k.leave(o) {
				k.ready = append(k.ready, o.again())
			}
		case o.moved.IsZero():
			o.moved = time.Now()
			k.lookForStranded(o.moved.Add(strandedAfter))
		}
	}
}

func (k *call) lookForStranded(at time.Time) {
	if k.strandedAt.IsZero() || at.Before(k.strandedAt) {
		k.strandedAt = at
	}
}

// leave abandons an op that is away, and notes what that means for its
// outcome; false if it is on its way back.
func (k *call) leave(o *op) bool {
	switch {
	case o.state.CompareAndSwap(opQueued, opAbandoned): // never sent
	case o.state.CompareAndSwap(opSent, opAbandoned):
		o.code, o.cause = seqpb.Code_CODE_UNKNOWN_RESULT, errNoAnswer
		o.maybe = o.maybe || o.method == methodAlloc
	default:
		return false
	}
	k.in(o)
	k.dirty = true
	return true
}

// abandon ends the call; ops that are still away are left to themselves.
func (k *call) abandon(why error) {
	for i := 0; i < len(k.away) && k.nAway > 0; i++ {
		o := k.away[i]
		if o == nil {
			continue
		}
		if k.leave(o) {
			k.fail(o, why)
			continue
		}
		for k.away[i] != nil { // it is on its way back, and what it brings counts
			k.home(<-k.back)
		}
	}
	k.release()
	for _, o := range append(k.ready, k.delayed...) {
		k.fail(o, why)
	}
	k.ready, k.delayed = k.ready[:0], k.delayed[:0]
	if k.timer != nil {
		k.timer.Stop()
	}
}

// release has the ops that were held back look where to go again.
func (k *call) release() {
	for i := range k.crowds {
		c := &k.crowds[i]
		k.ready = append(k.ready, c.held...)
		c.held = nil
	}
}
