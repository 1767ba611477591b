package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/seqsvr/seqsvr/internal/admission"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/router"
)

// A call holds the state of one API call, with one operation (op) per key. The caller's goroutine
// retries each operation until it completes.
type call struct {
	c     *Client
	ctx   context.Context
	trace *callTrace
	permit
	// unbatched is nil unless this is an Advance or Gaps call.
	unbatched *unbatched
	round     retryRound
	timer     *time.Timer
	// seen is the route table that the call last used. A newer table makes the call reroute its
	// keys.
	seen    *router.Table
	mailbox mailbox
	// spare is an empty buffer, which collect swaps with the mailbox's buffer.
	spare []*op
	// tick is the timeout of awaitBriefly. To save a timer reset, it is left running for the next
	// call that reuses this struct. ticking is true until it expires.
	tick    *time.Timer
	ticking atomic.Bool
	// slow is set once the call has lasted too long for the fast path (awaitBriefly). It is set from the start if the
	// call relies on a default timeout that is shorter than briefWait.
	slow bool

	ready    []*op
	delayed  []*op // ops waiting for their back-off to end
	backlogs []setBacklog
	series   []*series
	// outstanding holds the operations that are queued or in flight, by their index in
	// the call. All other entries are nil.
	outstanding    []*op
	numOutstanding int
	unfinished     int
	// strandedAt is when to give up on requests that are in flight to a key's former owner. It is
	// zero if there are none.
	strandedAt time.Time
	// dirty is set once the call has stopped waiting for an operation. Another goroutine may still
	// write to that operation, so the call's memory must not be reused.
	dirty bool
	// missedAt is nil unless a key has run out of time while its last attempt was unanswered or refused as busy.
	// missedAt is then the key's window. When the call ends, it reports the missed deadline to that window as a
	// possible sign of congestion.
	missedAt *admission.ClientWindow
	// finish receives the final outcome of an op; err is nil or an *Error.
	finish func(o *op, err error)
}

// outstandingMax is the most keys that one call may have pending per Set, so that a large call does
// not delay small ones.
func (k *call) outstandingMax() int {
	if k.unbatched != nil {
		return len(k.outstanding) // Its keys wait in no lane.
	}
	return k.c.opts.keysPerCall()
}

func (o *options) keysPerCall() int { return 4 * o.maxBatch }

// setBacklog holds a call's operations that must wait because too many are already pending for the
// same Set. Each Set has its own backlog, so that an unresponsive Set does not block the others.
type setBacklog struct {
	set         string
	outstanding int
	held        []*op
}

// backlog returns a Set's backlog. The pointer is valid only until backlog is called again.
func (k *call) backlog(set string) *setBacklog {
	for i := range k.backlogs {
		if k.backlogs[i].set == set {
			return &k.backlogs[i]
		}
	}
	k.backlogs = append(k.backlogs, setBacklog{set: set})
	return &k.backlogs[len(k.backlogs)-1]
}

// capacity returns how many more operations are worth routing now. The others would only enter a backlog.
func (k *call) capacity() int {
	return k.outstandingMax()*max(1, len(k.seen.Sets)) - k.numOutstanding
}

func (k *call) init(c *Client) { k.c, k.mailbox.signal = c, make(chan struct{}, 1) }

func (k *call) begin(ctx context.Context, trace *callTrace) {
	k.ctx, k.trace = ctx, trace
	k.slow = k.ownTimer && k.timeout < briefWait
}

// run returns once every operation has its outcome. It retries only an operation that was never sent, was refused, or
// is idempotent. An operation has one current attempt at a time, but in an exact space an earlier, overdue attempt
// may still supply the result (see collect).
func (k *call) run() {
	defer k.end()
	if err := k.ctx.Err(); err != nil {
		k.abandon(err)
		return
	}
	k.seen = k.c.routes.hub.Load()
	var setLost <-chan struct{}
	for {
		if err := k.c.routes.wrongCluster(); err != nil {
			k.abandon(err)
			return
		}
		k.round.at = time.Time{}
		k.submit()
		k.round.at = time.Time{}
		if k.unfinished <= 0 {
			return
		}
		t, changed := k.c.routes.hub.Watch()
		if t != k.seen {
			k.reroute(t)
			continue
		}
		if !k.slow && len(k.delayed) == 0 && k.strandedAt.IsZero() {
			woken := k.awaitBriefly()
			if woken {
				continue
			}
		}
		k.reviewRoom()
		if setLost == nil {
			setLost = k.c.routes.setLost.Wait()
			k.leaveLostSets()
			continue
		}
		select {
		case <-setLost:
			setLost = nil
		case <-k.mailbox.signal:
			k.collect()
		case <-k.arm():
			k.collect()
			if !time.Now().Before(k.deadline) {
				k.abandon(context.DeadlineExceeded)
				return
			}
			k.wake()
		case <-changed:
		case <-k.ctx.Done():
			k.abandon(k.ctx.Err())
			return
		}
	}
}

func (k *call) end() {
	if k.missedAt != nil {
		k.missedAt.Missed()
		k.missedAt = nil
	}
	k.leaveWindows()
	if k.timer != nil {
		k.timer.Stop()
	}
	if k.dirty { // A dirty call is never used again.
		k.mailbox.closed.Store(true)
	}
}

// submit queues the operations that are ready to send. Operations that were waiting in a backlog go
// first, unless the deadline has passed.
func (k *call) submit() {
	for i := range k.backlogs {
		c := &k.backlogs[i]
		n := min(len(c.held), k.outstandingMax()-c.outstanding, k.capacity())
		if n > 0 && time.Now().Before(k.deadline) {
			batch := c.held[:n:n]
			c.held = c.held[n:]
			k.submitMany(batch, true)
		}
	}
	for len(k.ready) > 0 && k.capacity() > 0 {
		if len(k.ready) == 1 && k.ready[0].series == nil {
			one := k.ready[:1:1]
			k.ready = k.ready[:0]
			n := k.route(one[0], nil)
			switch {
			case n == nil:
			case k.backlogged(one[0]):
				k.hold(one[0])
			default:
				k.track(one[0])
				k.enqueue(n, one)
			}
			continue
		}
		take := min(len(k.ready), k.capacity())
		batch := k.ready[:take:take]
		k.ready = k.ready[take:]
		k.submitMany(batch, false)
	}
}

// backlogged reports whether a routed operation must wait in its Set's backlog.
func (k *call) backlogged(o *op) bool {
	c := k.backlog(o.set)
	return c.outstanding >= k.outstandingMax() || len(c.held) > 0
}

func (k *call) hold(o *op) {
	c := k.backlog(o.set)
	c.held = append(c.held, o)
}

// submitMany queues operations at their nodes, in order. If the operations were taken from a backlog,
// fromBacklog must be set, so that they do not return to it.
func (k *call) submitMany(batch []*op, fromBacklog bool) {
	type group struct {
		n   *node
		ops []*op
	}
	var (
		few    [4]group
		groups = few[:0]
		last   *group
	)
	for _, o := range batch {
		inTurn := k.takeTurn(o)
		if !inTurn {
			continue
		}
		var prev *node
		if last != nil {
			prev = last.n
		}
		n := k.route(o, prev)
		if n == nil {
			continue
		}
		if !fromBacklog && k.backlogged(o) {
			k.hold(o)
			continue
		}
		k.track(o)
		if last == nil || last.n != n {
			i := slices.IndexFunc(groups, func(g group) bool { return g.n == n })
			if i < 0 {
				i = len(groups)
				groups = append(groups, group{n: n, ops: make([]*op, 0, len(batch))})
			}
			last = &groups[i]
		}
		last.ops = k.appendRun(append(last.ops, o), o)
	}
	for _, g := range groups {
		k.enqueue(g.n, g.ops)
	}
}

func (k *call) track(o *op) {
	o.sentAt = 0
	k.outstanding[o.index] = o
	k.numOutstanding++
	k.backlog(o.set).outstanding++
	if o.series != nil {
		o.series.outstanding++
	}
	if !o.moved.IsZero() {
		o.moved = time.Time{}
	}
}

func (k *call) untrack(o *op) {
	k.outstanding[o.index] = nil
	k.numOutstanding--
	k.backlog(o.set).outstanding--
	if o.series != nil {
		o.series.outstanding--
		k.resume(o.series)
	}
}

func (k *call) enqueue(n *node, ops []*op) {
	if k.unbatched != nil {
		k.unbatched.start(k, n, ops)
		return
	}
	excess, retired := n.enqueue(ops)
	if retired {
		for _, o := range ops {
			k.untrack(o)
			k.ready = append(k.ready, o)
		}
	}
	if len(excess) == 0 {
		return
	}
	full := fmt.Errorf("%d keys are already queued for %s", k.c.opts.queue, n.addr)
	for _, o := range excess {
		o.code, o.cause = seqpb.Code_CODE_BUSY, full // This is the key's error if it is never sent.
	}
	if !n.isAnswering() { // The window has a ceiling, so this call would keep out the calls for healthy nodes.
		k.leaveWindows()
	}
}

// route returns the node that should receive an operation. If there is none, it fails
// the operation or schedules a retry, and returns nil. Passing the previous operation's node can
// save a lookup.
func (k *call) route(o *op, prev *node) *node {
	r, exact, err := k.c.routes.lookupOp(k.c.routes.hub.Load(), o)
	if err != nil {
		k.c.routes.refresh("")
		k.settle(o, &reply{code: seqpb.Code_CODE_NOT_READY, cause: err})
		return nil
	}
	k.setExact(o, exact)
	addr := o.route(&r)
	if err := k.lostSet(o); err != nil {
		k.failAsLost(o, err)
		return nil
	}
	if addr == "" && o.method == methodGaps { // The stores have the gaps, so any node can read them.
		addr = k.c.routes.anyOf(r.Set)
	}
	if addr == "" {
		k.c.routes.refreshFor(r.Set)
		k.settle(o, &reply{code: seqpb.Code_CODE_NOT_READY, cause: fmt.Errorf("section %d of set %s has no owner yet", r.Section, r.Set)})
		return nil
	}
	o.node = prev
	if prev == nil || prev.addr != addr {
		o.node = k.c.pool.get(addr)
	}
	return o.node
}

// setExact records the kind of the operation's space. In an exact space, every allocation gets a request ID. The
// operation keeps that ID for its attempts on all nodes, so that the stores allocate only once.
//
// If the stores may have evicted the ID, they refuse it. The operation then fails if an earlier attempt may have
// allocated. Otherwise, if the client has generated the ID, settle retries the operation with a new ID.
func (k *call) setExact(o *op, exact bool) {
	o.exact = exact
	if exact && o.method == methodAlloc && !o.hasID {
		o.reqID, o.hasID = k.c.routes.ids.next(), true
		if sp := spaceOf(k.c.routes.hub.Load(), o.id); sp != nil {
			o.generatedAfter = sp.SwitchedMS
		}
	}
}

// settle handles the result of one attempt. It completes the operation, or schedules a retry if
// decide finds that safe. It remembers an unknown outcome, because a later refusal says nothing
// about that attempt.
func (k *call) settle(o *op, r *reply) {
	if r.code == seqpb.Code_CODE_OK {
		k.complete(o, nil)
		return
	}
	if r.code != codeBounced {
		o.code, o.cause = r.code, r.cause
	}
	if errors.Is(r.cause, errTooLate) {
		k.fail(o, context.DeadlineExceeded)
		return
	}
	if r.code == seqpb.Code_CODE_UNKNOWN_RESULT {
		o.unknown++
		o.maybeAllocated = o.maybeAllocated || !o.method.reads()
	}
	if r.code == seqpb.Code_CODE_REQUEST_ID_EXPIRED && !o.callersID && !o.maybeAllocated {
		// The generated ID waited so long that later ones were used and evicted. No attempt has
		// allocated, so the operation is retried with a new one, as after any temporary refusal.
		k.c.routes.ids.expired(o.reqID)
		o.hasID = false
		k.settle(o, &reply{code: seqpb.Code_CODE_BUSY, cause: r.cause})
		return
	}
	elsewhere := k.c.routes.recordFailure(&o.attempt, o.id, o.hasOlderID(k.c.routes.hub.Load()), r)
	next, refresh := decide(outcome{code: r.code, idempotent: o.idempotent(), elsewhere: elsewhere, redirects: o.redirects})
	// Three failures need no fetch of the routes. For an overdue reply, checkBatches polls already. An overloaded
	// node attaches any new routes to its reply. When the retry budget is spent, a fetch would only add load.
	if refresh && !errors.Is(r.cause, errOverdue) && !status.IsOverloaded(r.cause) && !r.overBudget {
		k.c.routes.refreshFor(o.set)
	}
	switch next {
	case stepNow:
		if r.code != codeBounced {
			o.redirects++
		}
		k.ready = append(k.ready, o)
	case stepWait:
		o.due = k.retryAt(o, r.overBudget)
		k.c.routes.suspect(k.c.routes.set(o.set), o.key, k.round.at)
		o.waits++
		o.redirects = 0
		if o.due.After(k.deadline) {
			k.fail(o, context.DeadlineExceeded)
			return
		}
		k.delayed = append(k.delayed, o)
	default:
		k.fail(o, nil)
	}
}

// fail finishes an op with the error of its last attempt. giveUp, if not nil, explains why the op
// is not retried, such as an expired deadline. If any attempt may have allocated, the error is
// UnknownResult, so every other kind tells the caller that no number was issued.
func (k *call) fail(o *op, giveUp error) {
	kind, cause := Kind(o.code), o.cause
	if o.code == 0 {
		kind = KindUnavailable
	}
	if o.method.reads() {
		kind = kindOfRead(seqpb.Code(kind))
	}
	if o.maybeAllocated {
		kind = KindUnknownResult
	}
	sentOrTooLate := o.code == seqpb.Code_CODE_UNKNOWN_RESULT || o.code == seqpb.Code_CODE_BUSY
	if k.missedAt == nil && sentOrTooLate && errors.Is(giveUp, context.DeadlineExceeded) {
		k.missedAt = k.c.routes.set(o.set).windows[trafficOf(o.method, o.exact)]
	}
	e := &Error{Kind: kind, Key: o.key, Epoch: uint64(o.epoch), Err: joinErrors(giveUp, cause), reads: o.method.reads(), callersID: o.callersID}
	e.advances = o.method == methodAdvance
	e.expired = o.maybeAllocated && o.code == seqpb.Code_CODE_REQUEST_ID_EXPIRED
	if errors.Is(e.Err, context.DeadlineExceeded) {
		e.spent = o.journey.timeSpent(k.began())
	}
	if o.node != nil {
		e.Owner = o.node.addr
	}
	k.complete(o, e)
}

type singleCall struct {
	call
	op    op
	slots [2]*op
	err   error
	final *op
}

// bulk holds the memory of a multi-key call. It is reused, because a call with a thousand
// keys needs half a megabyte.
type bulk struct {
	call
	ops   []op
	slots []*op
	// firsts is the hash table of formSeries.
	firsts []int32
}

// bulkKeysMax is the most keys that a call may have for its memory to be reused.
const bulkKeysMax = 4096

// bulk returns memory for a call of n keys, reusing that of an earlier call if possible.
func (c *Client) bulk(n int) *bulk {
	b, _ := c.bulks.Get().(*bulk)
	if b == nil || cap(b.ops) < n {
		b = &bulk{ops: make([]op, n), slots: make([]*op, 2*n)}
		b.init(c)
	}
	b.ops, b.slots = b.ops[:n], b.slots[:2*n]
	b.ready, b.outstanding = b.slots[:n:n], b.slots[n:]
	return b
}

// recycle keeps a finished call's memory for reuse. If the call stopped waiting for an operation,
// the memory is discarded, because a late reply may still be written to it.
func (c *Client) recycle(b *bulk) {
	if b.dirty || len(b.ops) > bulkKeysMax {
		return
	}
	// Clear the pointers so that the pool does not keep the caller's data alive, apart from key
	// strings.
	b.ctx, b.finish, b.seen, b.delayed, b.backlogs = nil, nil, nil, nil, b.backlogs[:0]
	b.strandedAt, b.series, b.trace = time.Time{}, nil, nil
	clear(b.slots)
	c.bulks.Put(b)
}
