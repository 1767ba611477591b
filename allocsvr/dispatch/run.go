package dispatch

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/traffic"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
)

const (
	// forwardGrace is the minimum timeout of a forwarded request, even if local work has used up
	// the default timeout. It never extends a deadline set by the caller.
	forwardGrace = time.Second
)

// Run admits the request and answers every item. An error means that the whole request was
// refused; failures of single keys are in Item.Err.
func (r *Request) Run() error { return r.run(r.op) }

// TryRun answers the keys that it can without blocking. If it returns false, the caller must call
// Run to answer the rest.
func (r *Request) TryRun() (done bool) {
	if r.Admit() != nil {
		return true
	}
	r.runNonBlocking(r.op)
	for i := range r.Items {
		if r.Items[i].unserved() {
			return false
		}
	}
	r.failCutoverRaces(r.Items)
	return true
}

// Step runs op as one step of a larger request, unless an earlier step has failed. It returns
// r.Err(). Only the operation passed to Begin is authorized and counted in the metrics.
func (r *Request) Step(op *Operation) error {
	if op.rule.Role > r.op.rule.Role {
		panic(fmt.Sprintf("step %s needs a higher role than operation %s", op.name, r.op.name))
	}
	if err := r.Err(); err != nil {
		return err
	}
	for i := range r.Items {
		r.Items[i].done = false
	}
	if err := r.run(op); err != nil {
		return err
	}
	return r.Err()
}

func (r *Request) run(op *Operation) error {
	if r.Admit() == nil {
		if r.mayBlock() {
			r.runBlocking(op)
		} else {
			r.shed(op)
		}
		r.failCutoverRaces(r.Items)
	}
	r.turn.Leave()
	return r.err
}

func (r *Request) runBlocking(op *Operation) {
	if op == Advance {
		r.runAdvance()
	} else {
		r.runStage(op)
	}
}

// runStage answers the pending items, here or at their owners.
func (r *Request) runStage(op *Operation) {
	r.runLocal(op)
	if r.Deferred == nil {
		r.leaveStores()
		r.Waits(traffic.Other)
	}
	if r.Forwards() && r.err == nil {
		r.forward(op)
	}
	if r.Deferred != nil { // These keys wait without a call to Context.
		r.holdKeys()
	}
}

func (r *Request) runNonBlocking(op *Operation) {
	r.nonBlocking = true
	r.runLocal(op)
	r.nonBlocking = false
}

func (r *Request) runLocal(op *Operation) {
	if r.diverted || r.p.cfg.Local == nil {
		return
	}
	switch err := op.local(r.p.cfg.Local, r); {
	case err == nil:
	case errors.Is(err, status.ErrOverloaded) && !r.Independent: // One error is cheaper than one for each key.
		r.err = err
	case r.Forwards():
		for i := range r.Items {
			if it := &r.Items[i]; it.Pending() {
				it.Finish(err)
			}
		}
	default:
		r.err = err
	}
}

// unserved reports whether the item is unanswered or had a routing error, and so may be forwarded.
func (it *Item) unserved() bool { return !it.done || it.Err != nil && misrouted(codeOf(it.Err)) }

func (r *Request) forward(op *Operation) {
	items := r.toForward(op)
	if len(items) == 0 {
		return
	}
	ctx, cancel := r.forwardContext()
	defer cancel()
	err := op.remote(r.remote(), r.withOrigin(ctx), items)
	r.Waits(traffic.Other)
	for _, it := range items {
		it.forwarded = true
		if err != nil {
			it.Err = err
		}
		if it.Err != nil {
			it.Err = forwardedError{it.Err}
		}
	}
}

// toForward returns the unserved items, with their errors cleared. An allocation keeps its error if
// this node has served a later one for the same key, because it would now get a higher number.
func (r *Request) toForward(op *Operation) (items []*Item) {
	first := 0
	for first < len(r.Items) && !r.Items[first].unserved() {
		first++
	}
	if first == len(r.Items) {
		return nil
	}
	var lastServed map[terms.Key]int
	if op == Alloc {
		lastServed = r.servedAfter(first)
	}
	for i := first; i < len(r.Items); i++ {
		it := &r.Items[i]
		overtaken := it.Err != nil && i < lastServed[it.Key]
		if it.unserved() && !overtaken {
			it.Finish(nil)
			items = append(items, it)
		}
	}
	return items
}

// servedAfter returns the index of each key's last item that got new numbers, among the items after
// the given one.
func (r *Request) servedAfter(first int) map[terms.Key]int {
	last := map[terms.Key]int{}
	for i := first + 1; i < len(r.Items); i++ {
		if it := &r.Items[i]; it.done && it.Err == nil && !it.Replayed {
			last[it.Key] = i
		}
	}
	return last
}

// Forwards reports whether items that the local backend leaves pending are forwarded to the nodes
// that own their keys.
func (r *Request) Forwards() bool { return protocols[r.caller.Protocol].forwards }

func (r *Request) remote() Remote {
	if protocols[r.caller.Protocol].servesCutover {
		return r.p.cfg.Cutover
	}
	return r.p.cfg.Remote
}

func (r *Request) forwardContext() (context.Context, context.CancelFunc) {
	r.Waits(traffic.Forward)
	ctx := r.Context()
	if grace := min(forwardGrace, r.Timeout); !r.strict && time.Until(r.deadline) < grace {
		return context.WithTimeout(ctx, grace)
	}
	return context.WithDeadline(ctx, r.deadline)
}
