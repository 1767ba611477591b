package msglog

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/client"
)

const (
	// fanOutMax is how many conversations share a transaction. A hung fan-out blocks no more than these, so
	// on every database one query checks them all.
	fanOutMax = listMax
	// briefAllocWait is shorter than the default grace period, so that readers do not void the numbers
	// of a chunk while it waits for its slowest key.
	briefAllocWait = 500 * time.Millisecond
)

// fanOut stores one message in many conversations, a chunk at a time.
//
// A key that gets no number must not use up the time of the others. The first round therefore waits only
// briefly for numbers, and the second gives the remaining time to the conversations that got none. Both
// use the same request IDs, so an allocation that was cut short wastes no number.
type fanOut struct {
	log  *Log
	id   string
	body []byte
	// patient is set if the caller's deadline asks the SDK to wait for a Set that is down. The first round
	// hides that deadline from it.
	patient bool
	// allocErr is the first allocation that has failed, and lateErr one that the latest round has cut short.
	allocErr, lateErr error
}

func (f *fanOut) run(ctx context.Context, targets []*target) error {
	deadline, ok := ctx.Deadline()
	f.patient = ok && time.Until(deadline) > client.DefaultBudget
	late, err := f.round(ctx, targets, briefWait)
	if err == nil {
		_, err = f.round(ctx, late, patientWait)
	}
	return cmp.Or(err, f.allocErr, f.lateErr)
}

// A waitRule returns the delivery.allocWait of the next chunk.
type waitRule func(ctx context.Context, chunksLeft int) time.Duration

// briefWait leaves at least half of each chunk's share of the time for storing.
func briefWait(ctx context.Context, chunksLeft int) time.Duration {
	deadline, ok := ctx.Deadline()
	if !ok {
		return briefAllocWait
	}
	return min(briefAllocWait, time.Until(deadline)/time.Duration(2*chunksLeft))
}

// patientWait leaves a fifth of the time for storing. Without a deadline, the allocator's own limit applies.
func patientWait(ctx context.Context, _ int) time.Duration {
	deadline, ok := ctx.Deadline()
	if !ok {
		return 0
	}
	return time.Until(deadline) / 5 * 4
}

// round tries every chunk, and returns the targets that got no number in time. It stops only if ctx ends or
// the database fails, because the other chunks would then take numbers that they cannot store.
func (f *fanOut) round(ctx context.Context, targets []*target, wait waitRule) (late []*target, err error) {
	l, chunks := f.log, slices.Collect(slices.Chunk(targets, fanOutMax))
	f.lateErr = nil
	for i, chunk := range chunks {
		d := delivery{Log: l, id: f.id, body: f.body, inFanOut: true, allocWait: wait(ctx, len(chunks)-i), patient: f.patient}
		if err := d.run(ctx, semaphoreKey{l.db, fanOutSemaphore, l.cfg.Table, f.id, 0}, chunk); err != nil {
			return nil, err
		}
		late = append(late, d.late...)
		f.allocErr = cmp.Or(f.allocErr, d.allocErr)
		f.lateErr = cmp.Or(f.lateErr, d.lateErr)
	}
	return late, nil
}
