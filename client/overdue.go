package client

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// An overdue reply may mean a dead node or only a slow commit. So the operations return to their calls
// for another attempt, while the batch stays in flight with a listener in the place of each. A call
// takes whichever result arrives first. Both attempts have one request ID, and so the same numbers.

var errOverdue = errors.New("the node has not answered in time")

// lateResults holds the listeners that have received a result for a call.
type lateResults struct {
	// arrived is signaled after a listener is added.
	arrived chan struct{}
	// unwanted is set when the call has ended.
	unwanted atomic.Bool

	mu        sync.Mutex
	listeners []*op
}

// A retry is the work that remains of listenLocked when the node's mutex is released.
type retry struct {
	ops []*op
	// batch is nil unless it has kept its lane's next batch waiting.
	batch *sentBatch
}

// listenLocked replaces a batch's unanswered operations with listeners.
func (n *node) listenLocked(t *sentBatch) (r retry) {
	t.overdue = true
	for i, o := range t.batch {
		if o != nil {
			r.ops = append(r.ops, o)
			t.batch[i] = &op{call: o.call, n: o.n, hasID: o.hasID, listensFor: o}
		}
	}
	if !t.replied {
		t.replied, r.batch = true, t
		n.holdLocked() // keep the connection open for the reply
	}
	return r
}

func (n *node) retry(r retry) {
	for _, o := range r.ops {
		o.deliver(opSent, reply{code: seqpb.Code_CODE_UNKNOWN_RESULT, cause: errOverdue})
	}
	if r.batch != nil {
		n.next(r.batch.l, r.batch.rest)
	}
}

// hasListener reports whether any call still waits for an overdue batch.
func (t *sentBatch) hasListener() bool {
	return slices.ContainsFunc(t.batch, func(l *op) bool { return l != nil && !l.call.late.unwanted.Load() })
}

func (o *op) succeeded() bool { return o.reply.code == seqpb.Code_CODE_OK }

// deliverLate passes the listeners' results to their calls. A failure is dropped, because the other
// attempt may still succeed.
func deliverLate(listeners []*op) {
	for _, l := range listeners {
		if late := &l.call.late; l.succeeded() {
			late.mu.Lock()
			late.listeners = append(late.listeners, l)
			late.mu.Unlock()
			notify.Ring(late.arrived)
		}
	}
}

// collectLate completes the operations whose earlier attempts have been answered.
func (k *call) collectLate() {
	k.late.mu.Lock()
	listeners := k.late.listeners
	k.late.listeners = nil
	k.late.mu.Unlock()
	for _, l := range listeners {
		if k.withdraw(l.listensFor) {
			answered := l.listensFor.clone()
			answered.reply = l.reply
			k.complete(answered, nil)
		}
	}
}

// withdraw ends an operation's current attempt, or its wait for the next one. If it returns false, the
// operation is finished, or gets its result from that attempt.
func (k *call) withdraw(o *op) bool {
	if o.series != nil && o.rank != o.series.first {
		return false // Its numbers would rule out a retry of the operations before it.
	}
	if k.outstanding[o.index] == o {
		return k.leave(o)
	}
	for _, waiting := range []*[]*op{&k.ready, &k.delayed} {
		if i := slices.Index(*waiting, o); i >= 0 {
			*waiting = slices.Delete(*waiting, i, i+1)
			return true
		}
	}
	return false
}
