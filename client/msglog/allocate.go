package msglog

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/client"
)

// This file gets the numbers of a delivery.

// numbersMax limits how many numbers a message tries in one conversation. A message needs another number if the
// table already covers the one that it got, for example because a reader has voided it.
const numbersMax = 16

// allocStall limits how long a delivery keeps its admission slot while it waits for numbers. An allocation can take
// much longer, for example if the key's owner has failed. The delivery then frees the slot, so that appends to other
// conversations can proceed.
const allocStall = 100 * time.Millisecond

// allocate gets a number for each pending conversation that has none. A conversation that gets no number is removed
// from pending, and is reported in allocErr or late.
//
// It first waits for an admission slot, so that appends in a backlog wait without holding numbers, for which readers
// would have to wait. The caller frees the slot by calling leave after its transaction.
func (d *delivery) allocate(ctx context.Context) (leave func(), err error) {
	var targets []*target
	var requests []client.Request
	for _, t := range d.pending {
		if t.seq != 0 {
			continue
		}
		if t.numbers == numbersMax {
			d.allocErr = cmp.Or(d.allocErr, fmt.Errorf("%d numbers of %q, up to %d, were all taken: advance its counter beyond the table's, or raise Config.Grace if writers are slow",
				numbersMax, t.conversation, t.last))
			continue
		}
		// The first allocation uses the message ID as its request ID, so that a repeated append gets the same number.
		// If that number is taken, the same request ID would only return it again.
		requestID := d.id
		if t.numbers > 0 {
			requestID = rand.Text()
		}
		id, _ := client.ParseRequestID(requestID) // checkAppend has validated it
		targets = append(targets, t)
		requests = append(requests, client.Request{Key: client.In(d.cfg.Space, t.conversation), N: 1, RequestID: id})
	}
	leave = func() {}
	if len(targets) > 0 {
		leave, err = d.admit(ctx)
		if err != nil {
			return nil, err
		}
		defer time.AfterFunc(allocStall, leave).Stop()
	}
	if d.allocWait > 0 {
		var cancel context.CancelFunc
		ctx, cancel = endAfter(ctx, d.allocWait)
		defer cancel()
	}
	began := time.Now()
	numbers := d.allocAll(ctx, requests)
	// The allocator may give up a little before its deadline, so any failure after half of allocWait counts as late.
	waitIsOver := d.allocWait > 0 && time.Since(began) >= d.allocWait/2
	for i, number := range numbers {
		mayReturn := errors.Is(number.Err, client.ErrUnavailable) || errors.Is(number.Err, client.ErrUnknownResult)
		// A client that is busy refuses at once if its queue is longer than allocWait, which is not the caller's limit.
		tooBrief := d.allocWait > 0 && errors.Is(number.Err, client.ErrBusy)
		if (number.Err != nil && waitIsOver) || tooBrief || (mayReturn && d.patient) {
			d.late, d.lateErr = append(d.late, targets[i]), number.Err
			continue
		}
		if number.Err != nil {
			d.allocErr = cmp.Or(d.allocErr, number.Err)
			continue
		}
		t := targets[i]
		t.seq, t.last, t.voidGap = number.First, number.First-1, number.Discontinuity != nil
		t.since = time.Now()
		t.numbers++
		d.shares = d.shares && !number.Replayed
	}
	d.pending = slices.DeleteFunc(d.pending, func(t *target) bool { return t.seq == 0 })
	return leave, nil
}

// admit waits for an admission slot. A fan-out takes an ordinary slot even if it joins a batch, because nothing
// else limits how many numbers the fan-outs hold in one conversation. A call loses its slot if its batch hangs.
func (d *delivery) admit(ctx context.Context) (leave func(), err error) {
	kind, slots := admissionSemaphore, d.appendsMax()
	if d.shares && !d.inFanOut {
		kind, slots = sharingSemaphore, d.sharingAppendsMax()
	}
	_, leave, err = enter(ctx, semaphoreKey{db: d.db, kind: kind}, slots)
	return leave, err
}

// endAfter returns a context that ends after the given time. If ctx has no deadline, the result has none either, and
// a timer cancels it instead. A deadline would replace the client's default timeout, and the client decides by the
// timeout whether to wait for a Set that is down.
func endAfter(ctx context.Context, wait time.Duration) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return context.WithTimeout(ctx, wait)
	}
	ctx, cancel := context.WithCancel(ctx)
	timer := time.AfterFunc(wait, cancel)
	return ctx, func() {
		timer.Stop()
		cancel()
	}
}

// batchAllocator is the optional method of an Allocator that gives a fan-out all its numbers in one call.
type batchAllocator interface {
	AllocMany(context.Context, []client.Request) ([]client.Result, error)
}

var _ batchAllocator = (*client.Client)(nil)

// allocAll returns a number or an error for each request.
func (l *Log) allocAll(ctx context.Context, requests []client.Request) []client.Result {
	results := make([]client.Result, len(requests))
	batcher, ok := l.cfg.Numbers.(batchAllocator)
	if ok && len(requests) > 1 {
		all, err := batcher.AllocMany(ctx, requests)
		if len(all) == len(requests) {
			return all
		}
		for i := range results {
			results[i].Err = err
		}
		return results
	}
	for i, r := range requests {
		result, err := l.cfg.Numbers.Alloc(ctx, r.Key, client.WithRequestID(r.RequestID))
		results[i], results[i].Err = result, err
	}
	return results
}
