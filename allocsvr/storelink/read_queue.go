package storelink

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/internal/admission"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// This file lets an AllocSvr's concurrent reads share requests to the stores.
//
// A read is sent at once unless a request is under way. Otherwise it waits, and leaves with the others
// that have arrived by then. A request is formed only of reads that have already begun, so each of them
// stays linearizable. While allocations wait for the stores, reads are paced like bulk work.

// lateAfter is how long a read waits for the request before it, until a second one may be under way. Each
// request costs the leader a round of heartbeats, so few large ones are much cheaper than many small ones.
const lateAfter = 10 * time.Millisecond

// ReadKind holds the options of a read. Only reads of one kind share a request.
type ReadKind struct {
	// AnyNode means that this node need not own the keys. A key is then elsewhere while an AllocSvr holds
	// reserved numbers for it, because only that AllocSvr knows its current value.
	AnyNode bool
	// WithGaps also reads each key's gaps, from the same state as its value.
	WithGaps bool
}

// ReadResult is what the stores know about one key.
type ReadResult struct {
	Value    terms.Seq
	Presence terms.Presence
	// Elsewhere means that the stores cannot answer for the key now. The other fields are then unset.
	Elsewhere bool
	Gaps      []*seqpb.Gap
}

// SendRead makes one request.
type SendRead func(context.Context, ReadKind, []terms.Key) (*seqpb.ReadReply, error)

// ErrReadBacklog marks a read that ran out of time although the stores were answering others.
var ErrReadBacklog = errors.New("too many reads wait for the stores")

// ReadQueue holds the reads of one node. It has no goroutine while it is empty.
type ReadQueue struct {
	send SendRead
	// throttle is not the one of the node's bulk work, whose long pieces would delay every read.
	throttle admission.Throttle
	ctx      context.Context
	stop     context.CancelFunc
	running  sync.WaitGroup

	mu sync.Mutex // guards the fields below, and those of every read and request
	// waiting holds the reads that have unsent keys, in order of arrival.
	waiting []*read
	// sending is set while sendAll runs, and overtaking while a second request is under way.
	sending, overtaking bool
	// answered counts the requests that have succeeded.
	answered uint64
}

type read struct {
	kind    ReadKind
	keys    []terms.Key
	results []ReadResult
	// The first `sent` keys have been put into requests. Of all keys, `unanswered` have no result yet.
	sent, unanswered int
	requests         []*request
	// ended is set, and done closed, when the read has all its results, has failed, or was abandoned.
	ended bool
	err   error
	done  chan struct{}
}

// request is one call to the stores.
type request struct {
	kind  ReadKind
	keys  []terms.Key
	parts []part
	// awaited counts the parts whose reads have not ended. At 0 the call is canceled, so that a lost
	// reply occupies a sender no longer than its callers wait.
	awaited int
	ctx     context.Context
	cancel  context.CancelFunc
}

// part is the keys from..to of a read.
type part struct {
	read     *read
	from, to int
}

// NewReadQueue returns an empty ReadQueue.
func NewReadQueue(send SendRead) *ReadQueue {
	q := &ReadQueue{send: send}
	q.ctx, q.stop = context.WithCancel(context.Background())
	return q
}

// Close fails all reads, and waits for the ReadQueue's goroutines.
func (q *ReadQueue) Close() {
	q.mu.Lock()
	q.stop()
	for _, r := range q.waiting {
		r.end(q.ctx.Err())
	}
	q.mu.Unlock()
	q.running.Wait()
}

// Read returns a result for each key.
func (q *ReadQueue) Read(ctx context.Context, kind ReadKind, keys []terms.Key) ([]ReadResult, error) {
	if err := ctx.Err(); err != nil || len(keys) == 0 {
		return nil, err
	}
	r := &read{kind: kind, keys: keys, results: make([]ReadResult, len(keys)), unanswered: len(keys), done: make(chan struct{})}
	q.mu.Lock()
	if err := q.ctx.Err(); err != nil {
		q.mu.Unlock()
		return nil, err
	}
	answeredBefore := q.answered
	q.waiting = append(q.waiting, r)
	if !q.sending {
		q.sending = true
		q.running.Go(q.sendAll)
	}
	q.mu.Unlock()

	late := time.After(lateAfter)
	for {
		select {
		case <-late:
			q.overtake(r)
		case <-ctx.Done():
			q.abandon(r, ctx.Err(), answeredBefore)
			return r.outcome()
		case <-r.done:
			return r.outcome()
		}
	}
}

// overtake starts a second request if a read is still unsent, so that one slow reply does not delay all reads.
func (q *ReadQueue) overtake(r *read) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.overtaking || r.ended || r.sent == len(r.keys) {
		return
	}
	q.overtaking = true
	keys := q.nextSize()
	q.running.Go(func() {
		q.sendOne(keys)
		q.mu.Lock()
		defer q.mu.Unlock()
		q.overtaking = false
	})
}

func (q *ReadQueue) abandon(r *read, why error, answeredBefore uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.answered > answeredBefore {
		why = fmt.Errorf("%w: %w", ErrReadBacklog, why)
	}
	r.end(why)
}

// outcome may be called without the lock, once the read has ended.
func (r *read) outcome() ([]ReadResult, error) {
	if r.err != nil {
		return nil, r.err
	}
	return r.results, nil
}

func (r *read) end(err error) {
	if r.ended {
		return
	}
	r.ended, r.err = true, err
	close(r.done)
	for _, req := range r.requests {
		req.awaited--
		if req.awaited == 0 {
			req.cancel()
		}
	}
}

// sendAll sends requests until no read is waiting.
func (q *ReadQueue) sendAll() {
	for {
		q.mu.Lock()
		keys := q.nextSize()
		q.sending = keys > 0
		q.mu.Unlock()
		if keys == 0 {
			return
		}
		q.sendOne(keys)
	}
}

func (q *ReadQueue) sendOne(keys int) {
	piece, err := q.throttle.Enter(q.ctx, keys)
	if err != nil {
		return // Close has ended the reads.
	}
	defer piece.Done()
	if req := q.take(piece.Keys); req != nil {
		q.exchange(req)
	}
}

// nextSize returns the number of keys that could share the next request. The caller must hold q.mu.
func (q *ReadQueue) nextSize() (keys int) {
	q.waiting = slices.DeleteFunc(q.waiting, func(r *read) bool { return r.ended || r.sent == len(r.keys) })
	for _, r := range q.waiting {
		if r.kind == q.waiting[0].kind {
			keys += len(r.keys) - r.sent
		}
	}
	return keys
}

// take forms a request of the oldest read and others of its kind. It returns nil if none is waiting.
func (q *ReadQueue) take(keysMax int) *request {
	q.mu.Lock()
	defer q.mu.Unlock()
	var req *request
	for _, r := range q.waiting {
		if r.ended || r.sent == len(r.keys) {
			continue
		}
		if req == nil {
			req = &request{kind: r.kind, keys: make([]terms.Key, 0, keysMax)}
			req.ctx, req.cancel = context.WithCancel(q.ctx)
		}
		if r.kind != req.kind {
			continue
		}
		p := part{r, r.sent, min(len(r.keys), r.sent+keysMax-len(req.keys))}
		req.keys, req.parts = append(req.keys, r.keys[p.from:p.to]...), append(req.parts, p)
		req.awaited++
		r.sent, r.requests = p.to, append(r.requests, req)
		if len(req.keys) == keysMax {
			break
		}
	}
	return req
}

// exchange sends a request, and passes its outcome to the reads.
func (q *ReadQueue) exchange(req *request) {
	defer req.cancel()
	var results []ReadResult
	rep, err := q.send(req.ctx, req.kind, req.keys)
	if err == nil {
		results, err = resultsOf(rep, len(req.keys))
	}
	if rep.GetCallersWaiting() {
		q.throttle.NoteCallers()
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if err != nil {
		for _, p := range req.parts {
			p.read.end(err)
		}
		return
	}
	q.answered++
	for _, p := range req.parts {
		n := copy(p.read.results[p.from:p.to], results)
		results = results[n:]
		p.read.unanswered -= n
		if p.read.unanswered == 0 {
			p.read.end(nil)
		}
	}
}

func resultsOf(rep *seqpb.ReadReply, keys int) ([]ReadResult, error) {
	if len(rep.Value) != keys {
		return nil, fmt.Errorf("the store returned %d values for %d keys", len(rep.Value), keys)
	}
	results := make([]ReadResult, keys)
	for i, v := range rep.Value {
		results[i] = ReadResult{Value: terms.Seq(v), Presence: terms.PresenceAt(rep.Presence, i)}
	}
	for _, g := range rep.Gaps {
		if g == nil || int(g.Index) >= keys {
			return nil, fmt.Errorf("the store returned a gap of key %d of %d", g.GetIndex(), keys)
		}
		results[g.Index].Gaps = append(results[g.Index].Gaps, g)
	}
	for _, i := range rep.Elsewhere {
		if int(i) >= keys {
			return nil, fmt.Errorf("the store reported that key %d of %d is elsewhere", i, keys)
		}
		results[i] = ReadResult{Elsewhere: true}
	}
	return results, nil
}
