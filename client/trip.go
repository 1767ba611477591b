package client

import (
	"fmt"
	"runtime"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// trip is a batch under way.
//
// It has no goroutine of its own: each hand-over between goroutines wakes a thread,
// which costs more than all else in a call. Whoever enqueued the first op sends the
// batch, and the goroutine that reads the connection hands out the replies and sends
// what has queued since.
type trip struct {
	l     *lane
	set   string // that the batch was routed by
	since time.Time
	// last is when the last of its callers goes: then nobody waits for it.
	last time.Time
	// silent is when a batch for an exact space is repeated elsewhere; zero for other batches.
	silent  time.Time
	timeout uint32 // for the server, in ms
	// rest are the parts of a refused batch that are to be sent after this one.
	rest [][]*op

	// The node's mutex guards what is below.
	// batch has the ops in the order of the request; those that were answered are nil.
	batch []*op
	// replied: the trip has had a reply or has failed, and its worker has moved on.
	replied bool
	started Started // nil until the connection has said so
	gaveUp  bool
	stalled bool
}

const (
	// stalledAfter is how long an answer may take before the routes are doubted: a
	// node that vanished without a word says nothing, and the subscription might be
	// with it. As long as it lasts they are asked for again.
	stalledAfter = 150 * time.Millisecond
	// lateAfter is how long a batch may take before another one that is not full goes
	// beside it. The first reply usually takes a fraction of it.
	lateAfter = 2 * time.Millisecond
	// serverWaitMax limits how long a server keeps a key waiting before the client asks
	// again. Released servers answer a batch as a whole, so it must be below strandedAfter.
	serverWaitMax = 400 * time.Millisecond
)

// startableLocked appends the lanes that are to send another batch, and counts a
// worker in for each. The timer sees to those that only wait for one to be late.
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

// drive sends the lane's next batch; it does not wait. The caller is the lane's
// worker, and if there is nothing to send, is one no longer.
func (n *node) drive(l *lane) {
	if t := n.depart(l); t != nil {
		n.start(t)
	}
}

// depart takes the next batch of a lane. If there is none it counts the worker out,
// and returns nil.
func (n *node) depart(l *lane) *trip {
	n.mu.Lock()
	if l.last > 1 {
		// Others have called at once a moment ago, so they are likely about to: whoever
		// is ready to run comes first. For a lone caller there is nobody.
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

// takeLocked makes a trip of the next ops; nil if there are none.
func (n *node) takeLocked(l *lane) *trip {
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
	return n.newTripLocked(l, batch)
}

// newTripLocked puts a batch on the books, and has the timer see to it.
func (n *node) newTripLocked(l *lane, batch []*op) *trip {
	t := &trip{l: l, batch: batch, set: batch[0].set, since: time.Now()}
	l.sent = t.since
	var first time.Time
	first, t.last = deadlines(batch)
	t.timeout = timeoutMillis(min(first.Sub(t.since), serverWaitMax))
	t.silent = silentAt(batch, t.since)
	n.trips = append(n.trips, t)
	n.wakeLocked(t.since.Add(stalledAfter), t.since)
	n.wakeLocked(t.last, t.since)
	return t
}

// workerEnds undoes holdLocked. It may run where
// the connection is read, so it does not close that.
func (n *node) workerEnds() {
	conn := n.unref()
	if conn == nil {
		n.pool.workers.Done()
		return
	}
	go func() {
		defer n.pool.workers.Done()
		_ = conn.Close() // nothing is in flight, and nobody is left to tell
	}()
}

// start sends a trip's batch.
func (n *node) start(t *trip) {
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

// batchReply is the reply to Alloc or Current.
type batchReply interface {
	GetIndex() []uint32
	GetMore() bool
	GetRoutes() *seqpb.RouteTable
	GetMapVersion() uint64
	GetSetVersion() uint64
}

// receive delivers the ops that a reply answers; fill writes their results. It does not wait.
func receive[R batchReply](n *node, t *trip, rep R, err error, fill func([]*op, R) error) {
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
		n.holdLocked() // for the replies that are still to come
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
func (t *trip) takeLocked(index []uint32, more bool) (ops []*op, err error) {
	if len(index) == 0 && !more {
		ops, t.batch = slices.DeleteFunc(t.batch, func(o *op) bool { return o == nil }), nil
		return ops, nil
	}
	ops = make([]*op, 0, len(index))
	for _, i := range index {
		if int(i) >= len(t.batch) || t.batch[i] == nil {
			return ops, fmt.Errorf("%w: an answer for key %d, which waits for none", errMalformed, i)
		}
		ops, t.batch[i] = append(ops, t.batch[i]), nil
	}
	return ops, nil
}

// end takes a trip off the books, and gives its unanswered ops the error. It does not wait.
func (n *node) end(t *trip, err error) {
	n.mu.Lock()
	if i := slices.Index(n.trips, t); i >= 0 {
		n.trips = slices.Delete(n.trips, i, i+1)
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
	case len(ops) > 1 && blamesOneCaller(err):
		// One caller's mistake must not fail the others, so the halves are sent by themselves.
		half := len(ops) / 2
		n.next(t.l, append([][]*op{ops[:half:half], ops[half:]}, t.rest...))
	default:
		failAll(ops, err)
		n.next(t.l, t.rest)
	}
}

func blamesOneCaller(err error) bool {
	code := status.CodeOf(err)
	return code == seqpb.Code_CODE_INVALID_ARGUMENT || code == seqpb.Code_CODE_UNAUTHORIZED
}

func failAll(ops []*op, err error) {
	for _, o := range ops {
		o.deliver(opSent, reply{code: status.CodeOf(err), cause: err})
	}
}

// next has a lane's worker send the parts of a refused batch, or else what has queued.
func (n *node) next(l *lane, parts [][]*op) {
	if len(parts) == 0 {
		n.drive(l)
		return
	}
	n.mu.Lock()
	t := n.newTripLocked(l, parts[0])
	t.rest = parts[1:]
	n.mu.Unlock()
	n.start(t)
}

// holdLocked keeps the connection and the client open until workerEnds.
func (n *node) holdLocked() {
	n.refs++
	n.pool.workers.Add(1)
}

// wakeLocked has the timer look after the trips at a time, or sooner.
func (n *node) wakeLocked(at, now time.Time) {
	if !n.due.IsZero() && !at.Before(n.due) {
		return
	}
	n.due = at
	if n.timer == nil {
		n.timer = time.AfterFunc(at.Sub(now), n.look)
	} else {
		n.timer.Reset(at.Sub(now))
	}
}

// look sees to the trips that take long. It runs on the timer, which is not set
// again once there are none.
func (n *node) look() {
	var start []*lane
	n.mu.Lock()
	now := time.Now()
	n.due = time.Time{}
	refresh := false
	var over []*trip
	silent := map[string]bool{} // by Set: whether the node has replied to all its silent batches
	for _, t := range n.trips {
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
		n.leaveSilent(set, replied)
	}
	for _, t := range over {
		t.started.Cancel()
	}
	n.driveAll(start)
}

// giveUpLocked marks a trip as one that nobody waits for, and appends it to those
// that are to be cancelled; one that is being started now is by whoever starts it.
func (n *node) giveUpLocked(t *trip, to []*trip) []*trip {
	if t.gaveUp {
		return to
	}
	t.gaveUp = true
	if t.started == nil {
		return to
	}
	return append(to, t)
}

// giveUpAll is for the end of the client.
func (n *node) giveUpAll() {
	var over []*trip
	n.mu.Lock()
	for _, t := range n.trips {
		over = n.giveUpLocked(t, over)
	}
	n.mu.Unlock()
	for _, t := range over {
		t.started.Cancel()
	}
}
