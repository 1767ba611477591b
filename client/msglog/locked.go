package msglog

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"time"
)

// This file keeps a hung transaction's locks from stopping other appends. The retries of its messages must wait for
// it, because it may still commit. They do so without numbers or slots. All other writers pass it.

// writeInTurn is writeRuns for a delivery whose last attempt may have met a lock.
func (d *delivery) writeInTurn(ctx context.Context, runs []*run, locked bool) error {
	attempt := func() error {
		err := d.writeRuns(ctx, runs)
		if fence, ok := errors.AsType[lockedFence](err); ok && time.Since(runs[0].since) > d.stall() {
			d.stepOver(ctx, fence.below)
		}
		return err
	}
	if !locked || d.cfg.Dialect == SQLite { // There, every writer meets the one lock.
		return attempt()
	}
	// A delivery with new numbers keeps its slot. A lock on the whole table would otherwise let all callers take numbers.
	if !d.shared && runs[0].replayed {
		d.leaveConversation()
	}
	return d.inTurn(ctx, runs, attempt)
}

// inTurn lets the locked deliveries that begin with the same conversation use one connection.
func (l *Log) inTurn(ctx context.Context, runs []*run, attempt func() error) error {
	leave, err := enterFor(ctx, semaphoreKey{l.db, lockedSemaphore, l.cfg.Table, runs[0].conversation, 0}, 1, l.hungAfter())
	if err != nil {
		return err
	}
	defer leave()
	return attempt()
}

// stepOver moves the start of a long gap past a few locked numbers. It voids the farthest number that needs no
// fence. If that one is locked itself, one in the middle brings the next step beyond the locks.
func (l *Log) stepOver(ctx context.Context, below position) {
	for _, step := range []int64{fenceWidth, fenceWidth / 2} {
		if !l.isLocked(l.voidAsWriter(ctx, position{below.conversation, below.seq + step}, false)) {
			return
		}
	}
}

// lastingLock is in use while a delivery waits for a lock in the conversation that has lasted for half the grace period.
func (l *Log) lastingLock(conversation string) semaphoreKey {
	return semaphoreKey{l.db, lastingSemaphore, l.cfg.Table, conversation, 0}
}

// stepAside takes over runs whose IDs seem to be locked by a hung transaction, and reports whether it has done so. Their
// numbers would delay the later writers of their conversations, so it voids them. That fails if the table is locked.
func (d *delivery) stepAside(ctx context.Context, runs []*run, failure error) bool {
	if _, atFence := errors.AsType[lockedFence](failure); atFence || !d.isLocked(failure) || d.cfg.Dialect == SQLite {
		return false
	}
	// Most locks end soon. But if one has lasted, the deliveries that have queued behind it need not wait as long again.
	key := d.lastingLock(runs[0].conversation)
	lasts, known := time.Since(runs[0].since) >= d.cfg.Grace/2, isInUse(key)
	if !lasts && (!known || runs[0].ranges > 1) {
		return false
	}
	var own []ticket
	for _, r := range runs {
		if !r.replayed { // The hung transaction probably has a replayed number itself.
			own = append(own, r.ticket)
		}
	}
	if len(own) == 0 || !known && !d.isLocked(d.tryIDs(ctx, runs)) { // The lock may be on a number, or may have ended.
		return false
	}
	var patience time.Duration
	if known { // The lower ranges are about to be voided too.
		patience = d.cfg.Grace / 2
	}
	if d.voidRanges(ctx, own, patience) != nil {
		return false
	}
	passed := func() {}
	if lasts {
		_, passed, _ = enter(context.Background(), key, math.MaxInt32) // It never waits.
	}
	if d.shared {
		d.queue.add(nil) // The queue no longer holds the conversation.
	} else {
		d.leaveConversation()
	}
	d.deliverWhenUnlocked(ctx, runs, passed)
	return true
}

// deliverWhenUnlocked delivers random parts of the runs, each once no other transaction has its IDs. It calls passed first.
func (d *delivery) deliverWhenUnlocked(ctx context.Context, runs []*run, passed func()) {
	for start := time.Now(); len(runs) > 0; {
		part := slices.Clone(randomPart(runs))
		if d.isLocked(d.inTurn(ctx, part, func() error { return d.tryIDs(ctx, part) })) {
			_ = pause(ctx, start) // If ctx has ended, the next trial fails, and deliver ends the runs.
			continue
		}
		passed()
		runs = slices.DeleteFunc(runs, func(r *run) bool { return slices.Contains(part, r) })
		d.diagnose(ctx, part)
		d.deliver(ctx, part)
	}
}

var errTrial = errors.New("the transaction was only a trial")

// tryIDs inserts the runs' messages far from their conversations' numbers, and always rolls back. On PostgreSQL, only
// an insert can meet the lock on an uncommitted row.
func (l *Log) tryIDs(ctx context.Context, runs []*run) error {
	tickets := make([]ticket, len(runs))
	for i, r := range runs {
		tickets[i] = r.rows()
		tickets[i].seq ^= 1 << 62
		tickets[i].last = tickets[i].seq + r.last - r.seq
	}
	return l.write(ctx, l.hungAfter(), func(tx *transaction) error { return cmp.Or(l.insertRows(ctx, tx, tickets), errTrial) })
}
