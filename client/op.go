package client

import (
	"errors"
	"fmt"
	"math"
	"slices"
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
	// methodDiff is a Current request that also counts gaps.
	methodDiff
	methodGaps
	methodAdvance
)

func (m method) reads() bool { return m != methodAlloc && m != methodAdvance }

// An op (operation) tracks one key of a call across all its attempts.
type op struct {
	call  *call
	index int
	// The following fields describe the request. Once set, they do not change between attempts, except that the
	// client replaces a generated request ID that has expired (see call.settle).
	key    Key
	id     terms.Key
	space  *terms.Space
	method method
	n      uint32
	// last is the reader's last number in a Diff.
	last int64
	// callersID is set if the caller supplied reqID. Otherwise the client generates an ID when it
	// first sends the op to an exact space.
	callersID bool
	reqID     [16]byte
	hasID     bool
	// generatedAfter is the SwitchedMS of the key's space when the client generated reqID.
	generatedAfter int64
	// series is nil unless the call has several allocations for this key. rank is the position in it.
	series *series
	rank   int

	// busyWaits is the result of waitsIfBusy when the operation was queued. The goroutine that sends the operation
	// cannot call waitsIfBusy itself, because the caller's goroutine overwrites history.code if it stops waiting.
	busyWaits int

	// claimed decides whether a queued operation is sent or abandoned, because its caller can give up while
	// another goroutine forms a batch. Each of the two sets it, and the first one wins.
	claimed atomic.Bool
	// sentAt is when the current attempt was sent, by monotonic.UnixNano, or 0. The sender writes it before it
	// claims the operation, so the caller may read it once it has lost the claim, or has the reply.
	sentAt int64
	// reply is written by the goroutine that receives the response. The caller's goroutine must not
	// read it while the operation is in flight.
	reply reply

	attempt
}

func (o *op) init(t *router.Table, k *call, m method, index int, req *Request) error {
	if req.N < 1 || req.N > math.MaxUint32 {
		return invalid(req.Key, "requested %d numbers, want 1 to %d", req.N, uint32(math.MaxUint32))
	}
	id, space, err := k.c.routes.identity.resolve(t, &req.Key)
	if err != nil {
		return err
	}
	o.call, o.index = k, index
	o.key, o.id, o.space = req.Key, id, space
	o.method, o.n = m, uint32(req.N)
	o.reqID, o.hasID = req.RequestID, req.RequestID != [16]byte{}
	o.callersID = o.hasID
	o.generatedAfter = 0
	o.series, o.rank = nil, 0
	o.reply.reset()
	o.node, o.set, o.epoch, o.exact = nil, "", 0, false
	o.journey = journey{}
	if o.history != (history{}) {
		o.history = history{}
	}
	return nil
}

// idempotent reports whether the operation may be repeated after an unknown outcome. A read changes
// nothing, an advance never lowers a counter, and a request ID gets the same numbers for as long as the
// servers remember it.
func (o *op) idempotent() bool { return o.method != methodAlloc || o.hasID }

// clone copies an operation for a retry. The original cannot be reused, because a late reply may
// still be written to it.
func (o *op) clone() *op {
	return &op{
		call: o.call, index: o.index, key: o.key, id: o.id, space: o.space,
		method: o.method, n: o.n, last: o.last, reqID: o.reqID, hasID: o.hasID, callersID: o.callersID, attempt: o.attempt,
		generatedAfter: o.generatedAfter, series: o.series, rank: o.rank,
	}
}

// attempt is the routing and retry state of an operation. Only the caller's goroutine may write to it. While the
// operation is queued or in flight, other goroutines read some fields, such as set, exact and unknown.
type attempt struct {
	// node and set identify where the last attempt was sent.
	node  *node
	set   string
	epoch terms.Epoch
	// exact is set if the key's space was exact at the last attempt.
	exact   bool
	journey journey
	history
}

// history records an op's failed attempts. It is zero if nothing has gone wrong.
type history struct {
	hint      hint
	redirects int // redirects followed since the last back-off
	waits     int
	denied    int // NOT_OWNER replies since the last forced refresh of the routes
	unknown   int
	// usedUrgentRetry is set once a retry has skipped the long back-off.
	usedUrgentRetry bool
	// maybeAllocated is set once an allocation attempt has an unknown outcome. If the operation
	// then fails for any reason, the error is UnknownResult.
	maybeAllocated bool
	code           seqpb.Code
	cause          error
	// due is the time of the next retry.
	due time.Time
	// moved is when the client learned that the key had changed owner while this
	// operation was in flight.
	moved time.Time
}

// waitsIfBusy returns the number of back-offs if the last attempt got BUSY, and otherwise 0.
func (h *history) waitsIfBusy() int {
	if h.code != seqpb.Code_CODE_BUSY {
		return 0
	}
	return h.waits
}

func (n *node) allocRequest(t *sentBatch) *seqpb.AllocRequest {
	batch := t.batch
	req := &seqpb.AllocRequest{Space: t.l.space.Name, TimeoutMs: t.timeout, Incremental: true}
	req.Uids, req.Names = keysOf(t.l, batch)
	req.MapVersion, req.SetVersion = n.pool.routes.versions(t.set.name)
	for i, o := range batch {
		if o.n != 1 && req.Counts == nil {
			req.Counts = slices.Repeat([]uint32{1}, len(batch))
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
	if req.RequestIds != nil {
		req.FreshIds = n.pool.routes.freshIDs(batch)
	}
	return req
}

func (n *node) currentRequest(t *sentBatch) *seqpb.CurrentRequest {
	req := &seqpb.CurrentRequest{Space: t.l.space.Name, TimeoutMs: t.timeout, Incremental: true}
	req.Uids, req.Names = keysOf(t.l, t.batch)
	if t.l.method == methodDiff {
		req.Last = make([]uint64, len(t.batch))
		for i, o := range t.batch {
			req.Last[i] = uint64(o.last)
		}
	}
	req.MapVersion, req.SetVersion = n.pool.routes.versions(t.set.name)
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

type reply struct {
	code  seqpb.Code
	cause error
	hint  hint
	// overBudget is set if the node is busy or has timed out, and the retry budget allows no prompt retry.
	overBudget bool
	// tookMs is the node's time, if it has reported one.
	tookMs uint32

	value      terms.Seq // first number allocated, or the counter for a read
	gap        *Hole
	replayed   bool
	presence   terms.Presence
	inGaps     int64  // as Difference.InHoles
	dedupSince uint64 // as Result.WindowSince, in Unix ms
}

func (r *reply) nodeTime() time.Duration { return time.Duration(r.tookMs) * time.Millisecond }

// reset clears a reply for reuse. For speed, it clears only the fields that may have been set.
func (r *reply) reset() {
	if r.code != seqpb.Code_CODE_OK || r.gap != nil {
		*r = reply{}
		return
	}
	r.value, r.replayed, r.dedupSince = 0, false, 0
}

// allocReplies validates a reply and writes its entries into the ops. After an error, the caller
// must discard all the results.
func allocReplies(batch []*op, rep *seqpb.AllocReply) error {
	if err := failures(batch, len(rep.First), rep.Failures, rep.TookMs); err != nil {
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
			r.dedupSince = rep.WindowSinceMs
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
		if d.From < 1 || d.From > d.To || (r.code == seqpb.Code_CODE_OK && d.To != uint64(r.value)-1) {
			return fmt.Errorf("%w: gap %d..%d before number %d", errMalformed, d.From, d.To, r.value)
		}
		r.gap = &Hole{From: int64(d.From), To: int64(d.To)}
	}
	return nil
}

func currentReplies(batch []*op, rep *seqpb.CurrentReply) error {
	if err := failures(batch, len(rep.Current), rep.Failures, rep.TookMs); err != nil {
		return err
	}
	for i, o := range batch {
		if v := terms.Seq(rep.Current[i]); v <= terms.MaxSeq {
			o.reply.value, o.reply.presence = v, terms.PresenceAt(rep.Presence, i)
		} else {
			return fmt.Errorf("%w: current number %d is above %d", errMalformed, v, terms.MaxSeq)
		}
		o.reply.inGaps = -1
		if len(rep.InHoles) == len(batch) {
			o.reply.inGaps = rep.InHoles[i]
		}
	}
	return nil
}

func failures(batch []*op, answered int, list []*seqpb.Failure, tookMs uint32) error {
	n := len(batch)
	if answered != n {
		return fmt.Errorf("%w: %d keys answered of %d", errMalformed, answered, n)
	}
	for _, o := range batch {
		o.reply.reset()
		o.reply.tookMs = tookMs
	}
	for _, f := range list {
		if f == nil || int(f.Index) >= n || f.Code == seqpb.Code_CODE_OK {
			return fmt.Errorf("%w: a failure for an unknown key", errMalformed)
		}
		batch[f.Index].reply = reply{code: f.Code, cause: &status.Failure{Code: f.Code, Message: f.Message}, hint: hintOf(f), tookMs: tookMs}
	}
	return nil
}

func hintOf(f *seqpb.Failure) hint {
	return hint{owner: f.OwnerAddr, set: f.OwnerSet, epoch: terms.Epoch(f.Epoch)}
}

// errMalformed reports an invalid reply. The request may have been executed.
var errMalformed = errors.New("malformed reply")

func (o *op) succeeded() bool { return o.reply.code == seqpb.Code_CODE_OK }

// result copies the allocated numbers into r, which must be a zero Result.
func (o *op) result(r *Result) {
	r.Key, r.First, r.Count, r.Prev = o.key, int64(o.reply.value), int64(o.n), int64(o.reply.value)-1
	r.Replayed, r.Repeated = o.reply.replayed && o.callersID, o.maybeAllocated
	if o.reply.gap != nil {
		r.Discontinuity = o.reply.gap
	}
	if o.reply.dedupSince > 0 && o.callersID {
		r.WindowSince = time.UnixMilli(int64(o.reply.dedupSince))
	}
}
