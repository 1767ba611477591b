package client

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/internal/admission"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// sentBatch is a batch that is waiting for replies. To avoid goroutine switches, it has no
// goroutine of its own: the connection's read loop delivers the replies and sends the next batch.
type sentBatch struct {
	l    *lane
	set  *setState
	gate *admission.Gate
	// key is one of the keys, for the probe of the Set.
	key Key
	// since is when the batch was sent, and queued when its first operation was queued.
	since, queued time.Time
	// last is the latest deadline among the batch's callers. After that time, nobody
	// waits for the reply.
	last time.Time
	// silent is when the client resends the operations to another node. It is set only for exact
	// spaces, which any node can serve.
	silent  time.Time
	timeout uint32 // server-side timeout in milliseconds
	// If the server rejected a batch and the client split it, rest holds the pieces to send after
	// this one.
	rest [][]*op

	// batch holds the operations in request order. An entry becomes nil when it is
	// answered. The node's mutex guards this field and those below.
	batch []*op
	// replied is set once the batch has received a reply or failed. The WithInFlight limit counts
	// only batches without this flag.
	replied bool
	started Started
	gaveUp  bool
	stalled bool
	// overdue is set once the operations have been replaced by listeners; see overdue.go.
	overdue bool
	// proceed sends the next batch of a Diff, unless that has happened. It is nil before a partial reply.
	proceed func()
}

const (
	// stalledAfter is how long a reply may take before the client starts polling for new routes,
	// and also the polling interval. Polling is needed because the node that pushes route updates
	// may be dead.
	stalledAfter = 150 * time.Millisecond
	// lateAfter is when a batch's reply is late; replies usually arrive much sooner. The client then
	// sends the next batch even if that one is not full, unless withholdLocked forbids it.
	lateAfter = 2 * time.Millisecond
	// A node counts as near for nearFor after a reply that was not late.
	nearFor = 10 * time.Second
	// A request costs a node more CPU than fewKeys keys do. So a congested node gets no smaller batch
	// beside another, until that has stalled or has taken an eighth of the waiting call's timeout.
	fewKeys = 32
	// diffHold is how long the next batch of Diffs waits after a partial reply. Most Diffs need the stores,
	// so that reply is nearly empty, and following it at once would keep the batches small.
	diffHold = 20 * time.Millisecond
	// serverWaitMax caps the timeout sent to a server. Older servers may hold a whole batch's reply
	// for this long. It must be less than strandedAfter, or the client could give up before the
	// reply arrives. That does not apply to reads; see serverWait.
	serverWaitMax = 400 * time.Millisecond
)

// startableLocked appends the queues that may send a batch now. The caller must call drive on each.
func (n *node) startableLocked(to []*lane, now time.Time) []*lane {
	for _, l := range n.lanes {
		if len(l.queue) == 0 || l.workers >= n.pool.opts.inFlight {
			continue
		}
		if l.workers > 0 && (n.withholdLocked(l, now) || n.deferLocked(l, now)) {
			continue
		}
		l.workers++
		n.holdLocked()
		to = append(to, l)
	}
	return to
}

// withholdLocked reports whether a queue must wait for the reply to its previous batch, however late that is.
//
// A second batch makes up for the distance to a node. A near node is late only if it is busy or dead, and
// its death would fail the second batch's allocations too, unless they have request IDs. The first queued
// operation stands for all. The price is that warm keys wait while the previous batch queues for the stores.
//
// Light traffic is exempt, because it has few calls to lose. So are full batches, whose rate needs the overlap.
func (n *node) withholdLocked(l *lane, now time.Time) bool {
	near := now.Sub(n.prompt) < nearFor
	moderate := l.last > 1 && !l.full
	return near && moderate && len(l.queue) > 0 && !l.queue[0].idempotent()
}

// deferLocked reports whether a queue should still wait for the reply to its previous batch. If so, it
// sets the timer for the end of that wait.
func (n *node) deferLocked(l *lane, now time.Time) bool {
	at := l.sent.Add(lateAfter)
	if l.congested && len(l.queue) > 0 && len(l.queue) < fewKeys {
		at = at.Add(min(stalledAfter, l.queue[0].call.timeout/8))
	}
	if len(l.queue) >= n.pool.opts.maxBatch || !now.Before(at) {
		return false
	}
	n.wakeLocked(at, now)
	return true
}

func (n *node) driveAll(lanes []*lane) {
	for _, l := range lanes {
		n.drive(l)
	}
}

// drive sends a queue's next batch, if any, without blocking. The caller must have incremented
// l.workers and called holdLocked.
func (n *node) drive(l *lane) {
	if t := n.nextBatch(l); t != nil {
		n.start(t)
	}
}

func (n *node) nextBatch(l *lane) *sentBatch {
	n.mu.Lock()
	if l.last > 1 {
		// The previous batch had several operations, so other goroutines are probably about to add
		// more. Yield so that they can join this batch.
		n.mu.Unlock()
		runtime.Gosched()
		n.mu.Lock()
	}
	var t *sentBatch
	if l.workers == 1 || n.mayOverlapLocked(l, time.Now()) {
		t = n.takeLocked(l)
	}
	if t == nil {
		l.workers--
	}
	n.mu.Unlock()
	if t == nil {
		n.workerEnds()
	}
	return t
}

// mayOverlapLocked reports whether a queue that has a free place may use it while another batch is in flight.
func (n *node) mayOverlapLocked(l *lane, now time.Time) bool {
	if n.withholdLocked(l, now) {
		return false
	}
	return !l.congested || !n.deferLocked(l, now)
}

// takeLocked forms a queue's next batch. An operation joins only by changing from opQueued to
// opSent, so one that its caller has abandoned as unsent is never sent.
func (n *node) takeLocked(l *lane) *sentBatch {
	var batch []*op
	taken := 0
	earliest := l.earliestAnswer()
	for taken < len(l.queue) && len(batch) < n.pool.opts.maxBatch {
		run := l.queue[taken : taken+runLength(l.queue[taken:])]
		if len(batch) > 0 && len(batch)+len(run) > n.pool.opts.maxBatch {
			break // a run must stay in one batch
		}
		for _, o := range run {
			taken++
			// A call with most of its time left is always sent, so that the delay goes on being measured.
			if k := o.call; k.deadline.Before(earliest) && time.Until(k.deadline) < k.timeout/2 {
				o.deliver(opQueued, reply{code: seqpb.Code_CODE_BUSY, cause: errTooLate})
				continue
			}
			claimed := o.state.CompareAndSwap(opQueued, opSent)
			if claimed {
				if batch == nil {
					batch = make([]*op, 0, min(len(l.queue)-taken+1, n.pool.opts.maxBatch))
				}
				batch = append(batch, o)
			}
		}
	}
	l.queue = slices.Delete(l.queue, 0, taken)
	if len(batch) == 0 {
		return nil
	}
	l.last = len(batch)
	l.full = len(batch) >= n.pool.opts.maxBatch || len(l.queue) > 0
	return n.newBatchLocked(l, batch)
}

// earliestAnswer returns when an overloaded Set would answer the next batch, and otherwise zero.
func (l *lane) earliestAnswer() time.Time {
	if l.gate == nil || len(l.queue) == 0 {
		return time.Time{}
	}
	return l.gate.EarliestAnswer()
}

func (n *node) newBatchLocked(l *lane, batch []*op) *sentBatch {
	t := &sentBatch{l: l, batch: batch, set: n.pool.routes.set(batch[0].set), key: batch[0].key, since: time.Now()}
	t.gate = t.set.gates[trafficOf(l.method, batch[0].exact)]
	l.gate, t.queued = t.gate, batch[0].queued
	l.sent = t.since
	var first time.Time
	first, t.last = deadlines(batch)
	silentAfter := t.silentAfter()
	if silentAfter > 0 {
		t.silent = t.since.Add(silentAfter)
	}
	t.timeout = timeoutMillis(min(first.Sub(t.since), serverWait(batch, silentAfter)))
	n.batches = append(n.batches, t)
	n.wakeLocked(t.since.Add(stalledAfter), t.since)
	n.wakeLocked(t.last, t.since)
	return t
}

// serverWait returns the longest that the server should wait for a batch's keys. An allocation's
// commit goes on after that time. A read's does not, so reads get more time with each retry, and as
// much as their Set usually needs: distant stores would otherwise never answer one.
func serverWait(batch []*op, silentAfter time.Duration) time.Duration {
	if !batch[0].method.reads() {
		return serverWaitMax
	}
	doublings := 0
	for _, o := range batch {
		doublings = max(doublings, min(o.busyWaits, silentDoublings))
	}
	return max(serverWaitMax<<doublings, silentAfter)
}

// workerEnds drops a reference to the connection, and closes the connection if it is no longer
// needed. Closing runs in a new goroutine, because the connection's own read loop may be the
// caller.
func (n *node) workerEnds() {
	conn := n.unref()
	if conn == nil {
		n.pool.workers.Done()
		return
	}
	go func() {
		defer n.pool.workers.Done()
		_ = conn.Close()
	}()
}

func (n *node) start(t *sentBatch) {
	conn, err := n.connect()
	if err != nil {
		go n.end(t, &NotSent{Err: err})
		return
	}
	var s Started
	if t.l.method.reads() {
		s = conn.StartCurrent(t.last, n.currentRequest(t), func(rep *seqpb.CurrentReply, err error) { receive(n, t, rep, err, currentReplies) })
	} else {
		s = conn.StartAlloc(t.last, n.allocRequest(t), func(rep *seqpb.AllocReply, err error) {
			if addr := rep.GetPrefer(); addr != "" {
				t.set.prefer(addr)
			}
			receive(n, t, rep, err, allocReplies)
		})
	}
	n.mu.Lock()
	t.started = s
	gaveUp := t.gaveUp
	n.mu.Unlock()
	if gaveUp {
		s.Cancel()
	}
}

type batchReply interface {
	GetIndex() []uint32
	GetMore() bool
	GetCongested() bool
	GetRoutes() *seqpb.RouteTable
	GetMapVersion() uint64
	GetSetVersion() uint64
}

// receive delivers a reply's results to the waiting calls. fill decodes the reply into
// their operations. receive does not block.
func receive[R batchReply](n *node, t *sentBatch, rep R, err error, fill func([]*op, R) error) {
	if err != nil {
		if status.IsOverloaded(err) {
			n.hung.Store(false)
			t.refused()
		}
		n.end(t, err)
		return
	}
	n.pool.routes.learn(rep.GetRoutes(), t.set.name, rep.GetMapVersion(), rep.GetSetVersion())
	n.mu.Lock()
	ops, err := t.takeLocked(rep.GetIndex(), rep.GetMore())
	overdue := t.overdue
	n.heard = time.Now()
	if n.heard.Sub(t.since) < lateAfter {
		n.prompt = n.heard
	}
	n.hung.Store(false)
	t.l.congested = rep.GetCongested()
	first := rep.GetMore() && !t.replied
	if first {
		t.replied = true
		n.holdLocked() // keep the connection open for the remaining replies
		if t.l.method == methodDiff {
			n.holdNextLocked(t)
		}
	}
	n.mu.Unlock()
	if err == nil {
		err = fill(ops, rep)
	}
	if err == nil {
		t.observe(ops, rep.GetCongested())
	}
	switch {
	case err != nil:
		t.failAll(ops, err)
	case overdue:
		deliverLate(ops)
	default:
		t.set.chargeReply(ops)
		deliverAll(ops)
	}
	switch {
	case !rep.GetMore():
		n.end(t, errUnanswered)
	case first && t.l.method != methodDiff:
		n.next(t.l, t.rest)
	}
}

// holdNextLocked defers the next batch until this one ends, but for at most diffHold.
func (n *node) holdNextLocked(t *sentBatch) {
	next := sync.OnceFunc(func() { n.next(t.l, t.rest) })
	timer := time.AfterFunc(diffHold, next)
	t.proceed = func() {
		timer.Stop()
		next()
	}
}

var errUnanswered = fmt.Errorf("%w: the last reply leaves the key unanswered", errMalformed)

// takeLocked removes the ops that a reply answers, and returns them in the reply's order.
func (t *sentBatch) takeLocked(index []uint32, more bool) (ops []*op, err error) {
	if len(index) == 0 && !more {
		ops, t.batch = slices.DeleteFunc(t.batch, func(o *op) bool { return o == nil }), nil
		return ops, nil
	}
	ops = make([]*op, 0, len(index))
	for _, i := range index {
		if int(i) >= len(t.batch) || t.batch[i] == nil {
			return ops, fmt.Errorf("%w: unexpected or duplicate answer for key %d", errMalformed, i)
		}
		ops, t.batch[i] = append(ops, t.batch[i]), nil
	}
	return ops, nil
}

// end unregisters a batch, and fails its unanswered operations with err. It does not
// block.
func (n *node) end(t *sentBatch, err error) {
	n.mu.Lock()
	if i := slices.Index(n.batches, t); i >= 0 {
		n.batches = slices.Delete(n.batches, i, i+1)
	}
	if t.stalled {
		t.stalled = false
		n.stalled.Add(-1)
	}
	ops, _ := t.takeLocked(nil, false)
	first, proceed := !t.replied, t.proceed
	t.replied = true
	n.mu.Unlock()
	switch {
	case !first:
		t.failAll(ops, err)
		if proceed != nil {
			proceed()
		}
		n.workerEnds()
	case len(ops) > 1 && isCallerError(err):
		// One caller's invalid request must not fail the others, so split the batch and send each
		// half separately.
		n.next(t.l, append(halve(ops), t.rest...))
	default:
		t.failAll(ops, err)
		n.next(t.l, t.rest)
	}
}

// halve splits a batch in two. If that cuts a run, the run's second part returns to its call, which
// sends it after the first part has been answered.
func halve(ops []*op) [][]*op {
	half := len(ops) / 2
	end := half - 1 + runLength(ops[half-1:])
	for _, o := range ops[half:end] {
		o.deliver(opSent, reply{code: codeBounced})
	}
	if end == len(ops) {
		return [][]*op{ops[:half:half]}
	}
	return [][]*op{ops[:half:half], ops[end:]}
}

func isCallerError(err error) bool {
	code := status.CodeOf(err)
	return code == seqpb.Code_CODE_INVALID_ARGUMENT || code == seqpb.Code_CODE_UNAUTHORIZED
}

// failAll fails operations that were handed to the connection. Their code is UNKNOWN_RESULT unless
// the error proves that the request was refused or not sent.
func (t *sentBatch) failAll(ops []*op, err error) {
	if len(ops) == 0 {
		return
	}
	failure := reply{code: status.CodeOf(err), cause: err}
	for _, o := range ops {
		o.reply = failure
	}
	// A broken connection needs a failover, and an overdue batch has paid already.
	if _, answered := errors.AsType[*status.Failure](err); answered && ops[0].listensFor == nil {
		t.set.chargeReply(ops)
	}
	deliverAll(ops)
}

// next sends the next piece of a split batch if there is one, and otherwise a batch of
// queued operations.
func (n *node) next(l *lane, parts [][]*op) {
	if len(parts) == 0 {
		n.drive(l)
		return
	}
	n.mu.Lock()
	t := n.newBatchLocked(l, parts[0])
	t.rest = parts[1:]
	n.mu.Unlock()
	n.start(t)
}

// holdLocked keeps the connection open, and blocks Client.Close, until workerEnds is called.
func (n *node) holdLocked() {
	n.refs++
	n.pool.workers.Add(1)
}
