package client

import (
	"errors"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/router"
)

type method uint8

const (
	methodAlloc method = iota
	methodCurrent
)

// opState says who may touch an op. It changes by compare-and-swap, since a
// caller gives up while a worker sends.
type opState = uint32

const (
	// opHome: the call's own loop has it.
	opHome opState = iota
	// opQueued: in a node's queue. A worker or the caller may take it out.
	opQueued
	// opSent: a worker has it, and will write its reply.
	opSent
	// opAbandoned: nobody waits for it. It goes nowhere any more.
	opAbandoned
)

// op is one key of a call, on its way through attempts.
type op struct {
	call  *call
	index int // of the key in the call
	// What is asked; it does not change.
	key    Key
	id     terms.Key
	space  *terms.Space // of a table
	method method
	n      uint32
	// callersID: reqID is the caller's. Otherwise the op gets one when it is first sent to an exact space.
	callersID bool
	reqID     [16]byte
	hasID     bool

	state atomic.Uint32
	// next is an op of the same call that is handed back together with this one.
	next *op
	// reply is written by the worker while the op is sent, and read at home.
	reply reply

	attempt
}

// init makes an op of a request, or refuses it. Nothing is sent yet.
func (o *op) init(t *router.Table, k *call, m method, index int, req *Request) error {
	if req.N < 1 || req.N > math.MaxUint32 {
		return invalid(req.Key, "%d numbers asked for, want 1 to %d", req.N, uint32(math.MaxUint32))
	}
	id, space, err := req.Key.resolve(t)
	if err != nil {
		return err
	}
	o.call, o.index = k, index
	o.key, o.id, o.space = req.Key, id, space
	o.method, o.n = m, uint32(req.N)
	o.reqID, o.hasID = req.RequestID, req.RequestID != [16]byte{}
	o.callersID = o.hasID
	o.state.Store(opHome)
	o.reply.reset()
	o.node, o.set, o.epoch, o.exact = nil, "", 0, false
	if o.history != (history{}) {
		o.history = history{}
	}
	return nil
}

// idempotent: doing it twice is harmless.
func (o *op) idempotent() bool { return o.method == methodCurrent || o.hasID }

// again is a fresh copy of an op that is stuck in a worker.
func (o *op) again() *op {
	return &op{
		call: o.call, index: o.index, key: o.key, id: o.id, space: o.space,
		method: o.method, n: o.n, reqID: o.reqID, hasID: o.hasID, callersID: o.callersID, attempt: o.attempt,
	}
}

// attempt is what the call's loop knows of an op's attempts so far.
type attempt struct {
	// node of the last submission, and the Set it was routed by.
	node *node
	set  string
	// epoch is the section's then.
	epoch terms.Epoch
	// exact: the key's space was exact then.
	exact bool
	history
}

// history of an op is zero unless something went wrong.
type history struct {
	// hint is an owner that a node named; see attempt.aim.
	hint      hint
	redirects int // since the last back-off
	waits     int // back-offs
	denied    int // answers of "not owner", since routes were doubted last
	// unknown counts the attempts with an unknown outcome.
	unknown int
	// maybe: an attempt's outcome is unknown, so no later failure is definite.
	maybe bool
	// last failure: its code and cause.
	code  seqpb.Code
	cause error
	// due is when to try again, while delayed.
	due time.Time
	// moved is since when the key is known to be elsewhere, while sent.
	moved time.Time
}

func (n *node) allocRequest(t *trip) *seqpb.AllocRequest {
	batch := t.batch
	req := &seqpb.AllocRequest{Space: t.l.space.Name, TimeoutMs: t.timeout, Incremental: true}
	req.Uids, req.Names = keysOf(t.l, batch)
	req.MapVersion, req.SetVersion = n.pool.routes.versions(t.set)
	for i, o := range batch {
		if o.n != 1 && req.Counts == nil {
			req.Counts = make([]uint32, len(batch))
			for j := range req.Counts {
				req.Counts[j] = 1
			}
		}
		if req.Counts != nil {
			req.Counts[i] = o.n
		}
		if o.hasID {
			if req.RequestIds == nil {
				req.RequestIds = make([][]byte, len(batch))
			}
			req.RequestIds[i] = o.reqID[:]
		}
	}
	return req
}

func (n *node) currentRequest(t *trip) *seqpb.CurrentRequest {
	req := &seqpb.CurrentRequest{Space: t.l.space.Name, TimeoutMs: t.timeout, Incremental: true}
	req.Uids, req.Names = keysOf(t.l, t.batch)
	req.MapVersion, req.SetVersion = n.pool.routes.versions(t.set)
	return req
}

func keysOf(l *lane, batch []*op) (uids []uint64, names []string) {
	if l.space.Kind == terms.KindUID {
		uids = make([]uint64, len(batch))
		for i, o := range batch {
			uids[i] = o.id.UID()
		}
		return uids, nil
	}
	names = make([]string, len(batch))
	for i, o := range batch {
		names[i] = o.key.text
	}
	return nil, names
}

// reply is the outcome of one attempt. One of success has neither cause nor hint.
type reply struct {
	code  seqpb.Code
	cause error
	hint  hint

	value       terms.Seq // first number, or current
	hole        *Hole
	replayed    bool
	presence    terms.Presence // of a read
	windowSince uint64
}

// reset clears a reply. Most have no more than a number, and clearing all of it
// would cost a call of many keys more than taking the numbers.
func (r *reply) reset() {
	if r.code != seqpb.Code_CODE_OK || r.hole != nil {
		*r = reply{}
		return
	}
	r.value, r.replayed, r.windowSince = 0, false, 0
}

// allocReplies writes a reply's entries into the ops. It believes all of it or
// nothing: after an error what it wrote is not to be used.
func allocReplies(batch []*op, rep *seqpb.AllocReply) error {
	if err := failures(batch, len(rep.First), rep.Failures); err != nil {
		return err
	}
	for i, o := range batch {
		r := &o.reply
		if r.code != seqpb.Code_CODE_OK {
			continue
		}
		first := terms.Seq(rep.First[i])
		if first < 1 || first > terms.MaxSeq || terms.MaxSeq-first < terms.Seq(o.n-1) {
			return fmt.Errorf("%w: %d numbers from %d are outside [1, %d]", errMalformed, o.n, first, terms.MaxSeq)
		}
		r.value = first
		if o.hasID {
			r.windowSince = rep.WindowSinceMs
		}
	}
	for _, i := range rep.Replayed {
		if int(i) >= len(batch) || !batch[i].hasID {
			return fmt.Errorf("%w: key %d of %d is marked as replayed, without a request id", errMalformed, i, len(batch))
		}
		batch[i].reply.replayed = true
	}
	for _, d := range rep.Discontinuities {
		if d == nil || int(d.Index) >= len(batch) {
			return fmt.Errorf("%w: a gap for an unknown key", errMalformed)
		}
		r := &batch[d.Index].reply
		if d.From < 1 || d.From > d.To || r.code == seqpb.Code_CODE_OK && d.To != uint64(r.value)-1 {
			return fmt.Errorf("%w: gap %d..%d before number %d", errMalformed, d.From, d.To, r.value)
		}
		r.hole = &Hole{From: int64(d.From), To: int64(d.To)}
	}
	return nil
}

func currentReplies(batch []*op, rep *seqpb.CurrentReply) error {
	if err := failures(batch, len(rep.Current), rep.Failures); err != nil {
		return err
	}
	for i, o := range batch {
		if v := terms.Seq(rep.Current[i]); v <= terms.MaxSeq {
			o.reply.value, o.reply.presence = v, terms.PresenceAt(rep.Presence, i)
		} else {
			return fmt.Errorf("%w: current number %d is above %d", errMalformed, v, terms.MaxSeq)
		}
	}
	return nil
}

// failures clears the replies of a batch and fills those in that failed.
func failures(batch []*op, answered int, list []*seqpb.Failure) error {
	n := len(batch)
	if answered != n {
		return fmt.Errorf("%w: %d keys answered of %d", errMalformed, answered, n)
	}
	for _, o := range batch {
		o.reply.reset()
	}
	for _, f := range list {
		if f == nil || int(f.Index) >= n || f.Code == seqpb.Code_CODE_OK {
			return fmt.Errorf("%w: a failure for an unknown key", errMalformed)
		}
		batch[f.Index].reply = reply{code: f.Code, cause: &status.Failure{Code: f.Code, Message: f.Message}, hint: hintOf(f)}
	}
	return nil
}

func hintOf(f *seqpb.Failure) hint {
	return hint{owner: f.OwnerAddr, set: f.OwnerSet, epoch: terms.Epoch(f.Epoch)}
}

// errMalformed: a reply that cannot be believed. Its request may have been executed.
var errMalformed = errors.New("malformed reply")

// deliver hands a sent or queued op, with its reply, back to its call. The
// channel has room for all ops of the call that are away.
func (o *op) deliver(from opState, r reply) {
	o.reply = r
	if o.state.CompareAndSwap(from, opHome) {
		o.next = nil
		o.call.back <- o
	}
}

// deliverAll hands a sent batch back, whose replies are written. Neighbours of
// one call go as one list: a channel operation a key would cost more than all else.
func deliverAll(batch []*op) {
	var first, last *op
	for _, o := range batch {
		if !o.state.CompareAndSwap(opSent, opHome) {
			continue
		}
		o.next = nil
		if first != nil && first.call == o.call {
			last.next = o
			last = o
			continue
		}
		if first != nil {
			first.call.back <- first
		}
		first, last = o, o
	}
	if first != nil {
		first.call.back <- first
	}
}

// result puts what an op was given into r, which is zero.
func (o *op) result(r *Result) {
	r.Key, r.First, r.Count, r.Prev = o.key, int64(o.reply.value), int64(o.n), int64(o.reply.value)-1
	r.Replayed, r.Repeated = o.reply.replayed && o.callersID, o.maybe
	if o.reply.hole != nil {
		r.Discontinuity = o.reply.hole
	}
	if o.reply.windowSince > 0 && o.callersID {
		r.WindowSince = time.UnixMilli(int64(o.reply.windowSince))
	}
}
