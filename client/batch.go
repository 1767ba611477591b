package client

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seqsvr/seqsvr/internal/admission"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/wire/frames"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// sentBatch is a batch that is waiting for replies. To avoid goroutine switches, it has no
// goroutine of its own: the connection's read loop delivers the replies and sends the next batch.
type sentBatch struct {
	l      *lane
	set    *setState
	window *admission.ClientWindow
	// key is one of the batch's keys. If the reply is late, the client uses this key to probe whether the Set is
	// down.
	key Key
	// since is when the batch was sent.
	since time.Time
	// full is set if the batch could hold no more keys.
	full bool
	// last is the latest deadline among the batch's callers. After that time, nobody
	// waits for the reply.
	last time.Time
	// overdueAt is when the client also sends the operations to another node, and overdue is set once it
	// has done so. The time is zero except in exact spaces, which any node can serve.
	overdueAt time.Time
	overdue   atomic.Bool
	timeout   uint32 // server-side timeout in milliseconds
	// If the server rejected a batch and the client split it, rest holds the pieces to send after
	// this one.
	rest [][]*op

	// batch holds the operations in request order. An entry becomes nil when it is
	// answered. The node's mutex guards this field and those below.
	batch []*op
	// replied is set once the batch has received a reply, has failed or has become overdue. The WithInFlight limit
	// counts only batches without this flag.
	replied bool
	started frames.Started
	gaveUp  bool
	// proceed is nil unless this is a batch of Diffs that has received a partial reply. The lane's next batch is then
	// held back for diffHold, and proceed sends it early. If that batch has been sent already, proceed does nothing.
	proceed func()
}

const (
	// diffHold is the longest that the next batch of Diffs waits after a partial reply. Most Diffs need the stores,
	// so the partial reply answers hardly any key. If the next batch went at once, few calls would have joined it,
	// and the batches would stay small.
	diffHold = 20 * time.Millisecond
	// serverWaitMax caps the timeout sent to a server. A server that sends no partial reply may hold a whole batch
	// for this long. It must be less than strandedAfter, or the client could give up before the
	// reply arrives. That does not apply to reads; see serverWait.
	serverWaitMax = 400 * time.Millisecond
)

func (n *node) newBatchLocked(l *lane, batch []*op, now time.Time) *sentBatch {
	t := &sentBatch{l: l, batch: batch, set: n.pool.routes.set(batch[0].set), key: batch[0].key, since: now, full: l.full}
	t.window = t.set.windows[trafficOf(l.method, batch[0].exact)]
	l.window, l.sent = t.window, now
	var first time.Time
	first, t.last = deadlines(batch)
	overdueAfter := t.overdueAfter()
	if overdueAfter > 0 {
		t.overdueAt = now.Add(overdueAfter)
	}
	t.timeout = timeoutMillis(min(first.Sub(now), serverWait(batch, overdueAfter)))
	n.batches = append(n.batches, t)
	n.wakeLocked(now.Add(slowReplyAfter), now)
	n.wakeLocked(t.last, now)
	return t
}

// serverWait returns the longest that the server should wait for a batch's keys. When that time ends, the commit of
// an allocation goes on, but a read is canceled. With a fixed limit, a read from distant stores might thus never
// succeed. A read that is retried after BUSY therefore gets more time with each retry. In an exact space, a read also
// gets at least overdueAfter, which reflects how long its Set usually needs.
func serverWait(batch []*op, overdueAfter time.Duration) time.Duration {
	if !batch[0].method.reads() {
		return serverWaitMax
	}
	doublings := 0
	for _, o := range batch {
		doublings = max(doublings, min(o.busyWaits, overdueDoublings))
	}
	return max(serverWaitMax<<doublings, overdueAfter)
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
		go n.end(t, &status.NotSent{Err: err})
		return
	}
	var s frames.Started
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
			t.refused()
		} else {
			n.pool.routes.checkSeedsIfDue(time.Now())
		}
		n.end(t, err)
		return
	}
	n.pool.routes.learn(rep.GetRoutes(), t.set.name, rep.GetMapVersion(), rep.GetSetVersion())
	n.mu.Lock()
	ops, err := t.takeLocked(rep.GetIndex(), rep.GetMore())
	now := time.Now()
	n.heard = now
	if now.Sub(t.since) < lateAfter {
		n.prompt = now
	}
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
	if !rep.GetCongested() {
		n.pool.routes.checkSeedsIfDue(now)
	}
	if err == nil {
		err = fill(ops, rep)
	}
	if err == nil {
		t.observe(now, ops, rep.GetCongested())
		t.charge(ops)
		deliver(ops...)
	} else {
		t.failAll(ops, err)
	}
	switch {
	case !rep.GetMore():
		n.end(t, errUnanswered)
	case first && t.l.method != methodDiff:
		n.next(t.l, t.rest)
	}
}

// holdNextLocked defers the next batch until the given batch ends, but for at most diffHold.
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
		o.reply = reply{code: codeBounced}
		deliver(o)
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

// charge takes the retries that a reply causes from the retry budget. An overdue batch is not charged, because the
// budget has already paid for the second attempts of its keys.
func (t *sentBatch) charge(ops []*op) {
	if !t.overdue.Load() {
		t.set.chargeReply(ops)
	}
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
	// If the connection broke, the operations need a failover, which the retry budget must not delay. They are
	// therefore charged only if the node has answered.
	if _, answered := errors.AsType[*status.Failure](err); answered {
		t.charge(ops)
	}
	deliver(ops...)
}

// next sends the next piece of a split batch if there is one, and otherwise a batch of
// queued operations.
func (n *node) next(l *lane, parts [][]*op) {
	if len(parts) == 0 {
		n.drive(l)
		return
	}
	n.mu.Lock()
	t := n.newBatchLocked(l, parts[0], time.Now())
	t.rest = parts[1:]
	n.mu.Unlock()
	n.start(t)
}

// holdLocked keeps the connection open, and blocks Client.Close, until workerEnds is called.
func (n *node) holdLocked() {
	n.refs++
	n.pool.workers.Add(1)
}
