package dispatch

import (
	"context"
	"errors"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/traffic"
	"github.com/seqsvr/seqsvr/internal/admission"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// This file takes a request through the node's gates. It waits for the CPU before its keys are decoded,
// and for the stores before they hear of any key. Both waits count against its timeout.

var errStalled = status.Refusef(seqpb.Code_CODE_NOT_READY, "the store group has not answered earlier requests")

// Admission returns Config.Admission.
func (p *Pipeline) Admission() *admission.Node { return p.cfg.Admission }

// Congested reports whether requests for an operation are queueing. Replies tell the SDKs.
func (p *Pipeline) Congested(op *Operation) bool { return p.cfg.Admission.Congested(op.class()) }

// Work describes the request to a gate.
func (r *Request) Work(keys int) admission.Work {
	flow := admission.Flow{Class: r.op.class(), User: userOf(r.caller.Login)}
	return admission.Work{Flow: flow, Keys: keys, Timeout: r.Timeout, Guessed: !r.hasDeadline}
}

func (op *Operation) class() admission.Class {
	switch {
	case op.routine:
		return admission.Routes
	case op.readOnly:
		return admission.Read
	}
	return admission.Allocation
}

// takeTurn waits for the CPU, if that is short. Pipelined commands share one turn, so that the replies
// to the first ones are not held back.
func (r *Request) takeTurn(keys int) error {
	if r.hadTurn || !r.p.cfg.Admission.NeedsTurn(keys) {
		r.hadTurn = true
		return nil
	}
	if r.turnRefused {
		return status.ErrOverloaded
	}
	began := time.Now()
	r.Waits(traffic.Queue)
	room, err := r.p.cfg.Admission.Turn(r.Work(keys), r.waitContext)
	r.Waits(traffic.Other)
	if err != nil {
		r.turnRefused = true
		return status.ErrOverloaded
	}
	r.hadTurn, r.turn = true, room
	r.waitedSince(began)
	return nil
}

func (r *Request) waitedSince(began time.Time) {
	waited := time.Since(began)
	r.queued += waited
	r.Timeout -= waited
}

// storeVisit is a request's passage through a gate to the stores.
type storeVisit struct {
	// gate is nil unless the request is at the stores.
	gate *admission.StoreWindow
	room admission.Room
	sent time.Time
	keys int
	// witness is one of the items that need the stores. Its success shows that they have answered.
	witness *Item
}

// AwaitStores returns when the local backend may pass keys to the stores. witness is the item of one of
// them. After an error, the backend must fail those keys.
func (r *Request) AwaitStores(keys int, witness *Item) error {
	gate := r.p.cfg.Admission.Stores(r.op.class())
	r.leaveStores()
	// An SDK sends no further keys of the space until it has a first reply. Those may be in memory, and
	// must not wait for the end of an election.
	holdsUpWarmKeys := r.Incremental && !witness.Space.Exact
	room, ok := gate.TryTake(keys)
	if !ok && holdsUpWarmKeys && !gate.Moving() {
		room, ok = gate.Take(keys), true
	}
	if ok {
		r.Waits(traffic.Stores)
		r.visit = storeVisit{gate, room, time.Now(), keys, witness}
		return nil
	}
	work, began := r.Work(keys), time.Now()
	work.Group = witness.Space.Name
	if gate.Moving() {
		r.Waits(traffic.Queue)
	} else { // The requests ahead are held up by the stores, and not by their number.
		r.Waits(traffic.Stores)
	}
	room, err := gate.Wait(r.Context(), work)
	r.Waits(traffic.Stores)
	if errors.Is(err, admission.ErrStalled) {
		return errStalled
	}
	if err != nil {
		return status.ErrOverloaded
	}
	r.visit = storeVisit{gate, room, time.Now(), keys, witness}
	r.waitedSince(began)
	return nil
}

func (r *Request) leaveStores() {
	v := &r.visit
	if v.gate == nil {
		return
	}
	switch err := v.witness.Err; {
	case !v.witness.done:
	case err == nil:
		v.gate.Answered(v.sent, v.keys)
	case errors.Is(err, status.ErrTooManyWaiting):
		r.p.cfg.Admission.CountRefusal(r.Work(v.keys))
	case codeOf(err) == seqpb.Code_CODE_UNKNOWN_RESULT && !r.op.readOnly:
		if r.p.cfg.Admission.Abandoned(v.sent) {
			r.blameOverload()
		}
	}
	v.room.Leave()
	*v = storeVisit{}
}

// blameOverload marks the unknown results as caused by overload, so that SDKs shrink their windows.
// They would otherwise see only a failure of this node, and send as much to the same stores through another.
func (r *Request) blameOverload() {
	for i := range r.Items {
		it := &r.Items[i]
		if f, ok := errors.AsType[*status.Failure](it.Err); ok && f.Code == seqpb.Code_CODE_UNKNOWN_RESULT {
			it.Err = status.BecauseOverloaded(f)
		}
	}
}

// withOrigin lets the forwarding client queue the keys as those of this request's user.
func (r *Request) withOrigin(ctx context.Context) context.Context {
	return admission.WithOrigin(ctx, admission.Origin{
		Node: r.p.cfg.Admission, User: userOf(r.caller.Login), Guessed: !r.hasDeadline,
	})
}
