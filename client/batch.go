package client

import (
	"fmt"
	"runtime"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// sentBatch is a batch that has been sent and is not yet fully answered.
//
// It has no goroutine of its own, because each handoff between goroutines wakes a thread, which
// would dominate the cost of a call. The goroutine that enqueued the first op sends the batch. The
// connection's reader delivers the replies, and sends the ops that have queued since.
type sentBatch struct {
	l     *lane
	set   string // Set that the batch was routed to
	since time.Time
	// The last field is the latest deadline among the batch's callers. After that time, nobody
	// waits for the reply.
	last time.Time
	// silent is the time at which an unanswered batch for an exact space is retried on another
	// node. It is zero for other batches.
	silent  time.Time
	timeout uint32 // server-side timeout in milliseconds
	// If the server rejected a batch and the client split it, rest holds the pieces to send after
	// this one.
	rest [][]*op

	// batch holds the ops in request order; answered ops are set to nil. The node's mutex guards
	// this field and those below.
	batch []*op
	// replied is set after the first reply or a failure. From then on, the batch does not count
	// toward the in-flight limit.
	replied bool
	started Started // nil until StartAlloc or StartCurrent has returned
	gaveUp  bool
	stalled bool
}

const (
	// stalledAfter is how long a batch may be unanswered before the client fetches the routes, and
	// how often it then fetches them again. The route subscription is not enough, because the node
	// that serves it may have died without closing its connections.
	stalledAfter = 150 * time.Millisecond
	// lateAfter is how long a batch may be unanswered before a second, partly filled batch is sent
	// concurrently. The first reply usually takes a fraction of this time.
	lateAfter = 2 * time.Millisecond
	// serverWaitMax limits how long a server keeps a key waiting before the client retries. Older
	// servers answer only whole batches, so one waiting key delays all results. The limit must be
	// below strandedAfter, so that the client does not give up on those results.
	serverWaitMax = 400 * time.Millisecond
)

// startableLocked appends the queues that should send another batch now, and takes an in-flight
// slot for each. If a queue may send only after lateAfter has passed, it sets the timer for that
// time.
func (n *node) startableLocked(to []*lane, now time.Time) []*lane {
	for _, l := range n.lanes {
		if len(l.queue) == 0 || l.workers >= n.pool.opts.inFlight {
			continue
		}
		if l.workers > 0 && len(l.queue) < n.pool.opts.maxBatch {
			if at := l.sent.Add(lateAfter); now.Before(at) {
				n.wakeLocked(at, now)
				continue
			}
		}
		l.workers++
		n.holdLocked()
		to = append(to, l)
	}
	return to
}

func (n *node) driveAll(lanes []*lane) {
	for _, l := range lanes {
		n.drive(l)
	}
}

// drive sends a queue's next batch without blocking. The caller must hold one of the queue's
// in-flight slots, which is released if there is nothing to send.
func (n *node) drive(l *lane) {
	if t := n.nextBatch(l); t != nil {
		n.start(t)
	}
}

// nextBatch takes the next batch from a queue. If the queue is empty, it releases the caller's
// in-flight slot and returns nil.
func (n *node) nextBatch(l *lane) *sentBatch {
	n.mu.Lock()
	if l.last > 1 {
		// The last batch had several ops, so more are likely to arrive. Yield to let runnable
		// callers join this batch. A lone caller skips the yield.
		n.mu.Unlock()
		runtime.Gosched()
		n.mu.Lock()
	}
	t := n.takeLocked(l)
	if t == nil {
		l.workers--
	}
	n.mu.Unlock()
	if t == nil {
		n.workerEnds()
	}
	return t
}

// takeLocked builds a batch from the front of the lane's queue. It returns nil if no ops are
// waiting.
func (n *node) takeLocked(l *lane) *sentBatch {
	var batch []*op
	taken := 0
	for taken < len(l.queue) && len(batch) < n.pool.opts.maxBatch {
		o := l.queue[taken]
		taken++
		if o.state.CompareAndSwap(opQueued, opSent) {
			if batch == nil {
				batch = make([]*op, 0, min(len(l.queue)-taken+1, n.pool.opts.maxBatch))
			}
			batch = append(batch, o)
		}
	}
	l.queue = slices.Delete(l.queue, 0, taken)
	if len(batch) == 0 {
		return nil
	}
	l.last = len(batch)
	return n.newBatchLocked(l, batch)
}

// newBatchLocked registers a batch as in flight, and sets the timer for it.
func (n *node) newBatchLocked(l *lane, batch []*op) *sentBatch {
	t := &sentBatch{l: l, batch: batch, set: batch[0].set, since: time.Now()}
	l.sent = t.since
	var first time.Time
	first, t.last = deadlines(batch)
	t.timeout = timeoutMillis(min(first.Sub(t.since), serverWaitMax))
	t.silent = silentAt(batch, t.since)
	n.batches = append(n.batches, t)
	n.wakeLocked(t.since.Add(stalledAfter), t.since)
	n.wakeLocked(t.last, t.since)
	return t
}

// workerEnds drops the references taken by holdLocked. It may run on the goroutine that reads the
// connection, so it closes the connection in a new goroutine.
func (n *node) workerEnds() {
	conn := n.unref()
	if conn == nil {
		n.pool.workers.Done()
		return
	}
	go func() {
		defer n.pool.workers.Done()
		_ = conn.Close() // nothing is in flight, and no caller could act on the error
	}()
}

func (n *node) start(t *sentBatch) {
	conn, err := n.connect()
	if err != nil {
		go n.end(t, &NotSent{Err: err})
		return
	}
	var s Started
	if t.l.method == methodCurrent {
		s = conn.StartCurrent(t.last, n.currentRequest(t), func(rep *seqpb.CurrentReply, err error) { receive(n, t, rep, err, currentReplies) })
	} else {
		s = conn.StartAlloc(t.last, n.allocRequest(t), func(rep *seqpb.AllocReply, err error) {
			if addr := rep.GetPrefer(); addr != "" {
				n.pool.routes.exact.prefer(t.set, addr)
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
	GetRoutes() *seqpb.RouteTable
	GetMapVersion() uint64
	GetSetVersion() uint64
}

// receive completes the operations that a reply answers, after the fill function has written their
// results. It does not block.
func receive[R batchReply](n *node, t *sentBatch, rep R, err error, fill func([]*op, R) error) {
	if err != nil {
		n.end(t, err)
		return
	}
	n.pool.routes.learn(rep.GetRoutes(), t.set, rep.GetMapVersion(), rep.GetSetVersion())
	n.mu.Lock()
	ops, err := t.takeLocked(rep.GetIndex(), rep.GetMore())
	first := rep.GetMore() && !t.replied
	if first {
		t.replied = true
		n.holdLocked() // keep the connection open for the remaining replies
	}
	n.mu.Unlock()
	if err == nil {
		err = fill(ops, rep)
	}
	if err == nil {
		deliverAll(ops)
	} else {
		failAll(ops, err)
	}
	switch {
	case !rep.GetMore():
		n.end(t, errUnanswered)
	case first:
		n.next(t.l, t.rest)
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

// end unregisters a batch, and fails its unanswered ops with err. It does not block.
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
	first := !t.replied
	t.replied = true
	n.mu.Unlock()
	switch {
	case !first:
		failAll(ops, err)
		n.workerEnds()
	case len(ops) > 1 && isCallerError(err):
		// One caller's invalid request must not fail the others, so split the batch and send each
		// half separately.
		half := len(ops) / 2
		n.next(t.l, append([][]*op{ops[:half:half], ops[half:]}, t.rest...))
	default:
		failAll(ops, err)
		n.next(t.l, t.rest)
	}
}

func isCallerError(err error) bool {
	code := status.CodeOf(err)
	return code == seqpb.Code_CODE_INVALID_ARGUMENT || code == seqpb.Code_CODE_UNAUTHORIZED
}

func failAll(ops []*op, err error) {
	for _, o := range ops {
		o.deliver(opSent, reply{code: status.CodeOf(err), cause: err})
	}
}

// The next method sends the next piece of a split batch if there is one, and otherwise a batch of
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

// holdLocked keeps the connection and the client open until workerEnds is called.
func (n *node) holdLocked() {
	n.refs++
	n.pool.workers.Add(1)
}

// wakeLocked makes sure that the timer fires no later than at.
func (n *node) wakeLocked(at, now time.Time) {
	if !n.due.IsZero() && !at.Before(n.due) {
		return
	}
	n.due = at
	if n.timer == nil {
		n.timer = time.AfterFunc(at.Sub(now), n.checkBatches)
	} else {
		n.timer.Reset(at.Sub(now))
	}
}

// checkBatches runs on the node's timer, and handles late, stalled and expired batches. It does not
// rearm the timer once no batches are in flight.
func (n *node) checkBatches() {
	var start []*lane
	n.mu.Lock()
	now := time.Now()
	n.due = time.Time{}
	refresh := false
	var over []*sentBatch
	silent := map[string]bool{} // per Set, whether every timed-out batch had at least one reply
	for _, t := range n.batches {
		next := t.since.Add(stalledAfter)
		if !next.After(now) {
			refresh = true
			if !t.stalled {
				t.stalled = true
				n.stalled.Add(1)
			}
			next = now.Add(stalledAfter)
		}
		end := t.last
		if !t.silent.IsZero() && t.silent.Before(end) {
			if end = t.silent; !end.After(now) && !t.gaveUp {
				replied, listed := silent[t.set]
				silent[t.set] = t.replied && (replied || !listed)
			}
		}
		if !end.After(now) {
			over = n.giveUpLocked(t, over)
		} else if end.Before(next) {
			next = end
		}
		n.wakeLocked(next, now)
	}
	start = n.startableLocked(start, now)
	n.mu.Unlock()
	if refresh {
		n.pool.routes.refresh("")
	}
	for set, replied := range silent {
		n.avoidSilent(set, replied)
	}
	for _, t := range over {
		t.started.Cancel()
	}
	n.driveAll(start)
}

// giveUpLocked marks a batch as abandoned, and appends it to the list of batches to cancel. A batch
// that is still being started is canceled by node.start instead.
func (n *node) giveUpLocked(t *sentBatch, to []*sentBatch) []*sentBatch {
	if t.gaveUp {
		return to
	}
	t.gaveUp = true
	if t.started == nil {
		return to
	}
	return append(to, t)
}

func (n *node) giveUpAll() {
	var over []*sentBatch
	n.mu.Lock()
	for _, t := range n.batches {
		over = n.giveUpLocked(t, over)
	}
	n.mu.Unlock()
	for _, t := range over {
		t.started.Cancel()
	}
}
