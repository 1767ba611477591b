package client

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// mailbox carries the news about a call's attempts from other goroutines to the caller's. Posting never blocks.
type mailbox struct {
	// signal holds one token, which wakes the caller. A token may be left over from an earlier call.
	signal chan struct{}
	// closed is set when a call ends although it has attempts in flight.
	closed atomic.Bool

	mu sync.Mutex // guards the fields below
	// ended holds the operations whose attempt has ended, with the result in op.reply.
	ended []*op
	// overdue holds operations that need a second attempt. Their first attempt goes on, and may still end.
	overdue []*op
}

// deliver hands ended attempts to their calls. The caller of deliver must not use the operations afterwards.
func deliver(ops ...*op) {
	for len(ops) > 0 {
		k, n := ops[0].call, 1
		for n < len(ops) && ops[n].call == k {
			n++
		}
		box := &k.mailbox
		box.mu.Lock()
		box.ended = append(box.ended, ops[:n]...)
		box.mu.Unlock()
		notify.Ring(box.signal)
		ops = ops[n:]
	}
}

func (o *op) reportOverdue() {
	box := &o.call.mailbox
	box.mu.Lock()
	box.overdue = append(box.overdue, o)
	box.mu.Unlock()
	notify.Ring(box.signal)
}

// collect handles everything in the call's mailbox.
func (k *call) collect() {
	box := &k.mailbox
	box.mu.Lock()
	ended, overdue := box.ended, box.overdue
	box.ended, box.overdue = k.spare, nil
	box.mu.Unlock()
	for _, o := range overdue {
		if k.outstanding[o.index] == o {
			k.leave(o)
			k.settle(o.clone(), &reply{code: seqpb.Code_CODE_UNKNOWN_RESULT, cause: errOverdue})
		}
	}
	for _, o := range ended {
		if o.succeeded() {
			if err := k.c.routes.identity.accept(o.node); err != nil {
				o.reply = reply{code: status.CodeOf(err), cause: err}
			}
		}
		switch {
		case k.outstanding[o.index] == o:
			k.untrack(o)
			o.noteAttempt(o.reply.nodeTime())
			k.settle(o, &o.reply)
		case o.exact && o.succeeded() && k.withdraw(o):
			// An overdue reply may mean a dead node or only a slow commit, so the first success counts. In an
			// exact space, all attempts have one request ID, and therefore the same numbers.
			o.journey.nodeTime = o.reply.nodeTime()
			k.complete(o, nil)
		}
	}
	clear(ended)
	k.spare = ended[:0]
}

// withdraw is called when an overdue attempt succeeds after all. It ends the later attempt of the same key,
// or the wait for that attempt, and adds the later attempts to the count of the earlier operation. If it
// returns false, the key is finished, or must get its result from the later attempt.
func (k *call) withdraw(earlier *op) bool {
	if s := earlier.series; s != nil && earlier.rank != s.first {
		// An earlier allocation of the call for the same key is unfinished. If this operation took its numbers
		// now, the earlier allocation could not be retried, because it would get higher numbers.
		return false
	}
	if o := k.outstanding[earlier.index]; o != nil {
		k.leave(o)
		earlier.journey.attempts = o.journey.attempts
		return true
	}
	for _, waiting := range []*[]*op{&k.ready, &k.delayed} {
		if i := slices.IndexFunc(*waiting, func(o *op) bool { return o.index == earlier.index }); i >= 0 {
			earlier.journey.attempts = (*waiting)[i].journey.attempts
			*waiting = slices.Delete(*waiting, i, i+1)
			return true
		}
	}
	return false
}

// leave stops waiting for an operation's attempt. If the operation was already sent, its outcome becomes
// unknown. Another goroutine may still write to the operation, so a retry needs a clone.
func (k *call) leave(o *op) {
	if wasSent := o.claimed.Swap(true); wasSent {
		o.noteAttempt(0)
		o.code, o.cause = seqpb.Code_CODE_UNKNOWN_RESULT, errNoAnswer
		o.maybeAllocated = o.maybeAllocated || !o.method.reads()
	}
	k.untrack(o)
	k.dirty = true
}
