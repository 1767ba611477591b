package msglog

import (
	"cmp"
	"context"
	"crypto/rand"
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
		if time.Since(runs[0].since) > d.stall() {
			d.stepOver(ctx, err)
		}
		return err
	}
	if !locked || d.cfg.Dialect == SQLite { // There, every writer meets the one lock.
		return attempt()
	}
	// A delivery with new numbers keeps its slot, and a single message does so for the grace period. A lock on the
	// whole table would otherwise let all callers take numbers at once.
	if !d.shared && (runs[0].replayed || isSingle(runs) && time.Since(runs[0].since) >= d.cfg.Grace) {
		d.leaveConversation()
	}
	return d.inTurn(ctx, runs, attempt)
}

// isSingle reports whether the runs have one number. Writers can pass that, so it need not step aside.
func isSingle(runs []*run) bool { return len(runs) == 1 && runs[0].seq == runs[0].last }

// inTurn lets the locked deliveries that begin with the same conversation use one connection.
func (l *Log) inTurn(ctx context.Context, runs []*run, attempt func() error) error {
	leave, err := enterFor(ctx, semaphoreKey{l.db, lockedSemaphore, l.cfg.Table, runs[0].conversation, 0}, 1, l.hungAfter())
	if err != nil {
		return err
	}
	defer leave()
	return attempt()
}

// stepOver moves the start of each long gap past a few locked numbers, if the failure was at their fences. It voids the
// farthest number that needs no fence. If that one is locked itself, one in the middle brings the next step beyond the locks.
func (l *Log) stepOver(ctx context.Context, failure error) (moved bool) {
	fence, atFence := errors.AsType[lockedFence](failure)
	for step := int64(fenceWidth); atFence && step >= fenceWidth/2 && l.isLocked(failure); step /= 2 {
		var voids []ticket
		for i, t := range fence.gaps {
			if i == 0 || t.conversation != fence.gaps[i-1].conversation { // A later gap began at a row that was rolled back.
				voids = append(voids, ticket{span: span{position{t.conversation, t.below + step}, t.below + step}})
			}
		}
		failure = l.voidAsWriter(ctx, voids)
	}
	return atFence && failure == nil
}

// lastingLock is in use while a delivery waits for a lock in the conversation that has lasted for half the grace period.
func (l *Log) lastingLock(conversation string) semaphoreKey {
	return semaphoreKey{l.db, lastingSemaphore, l.cfg.Table, conversation, 0}
}

// stepAside takes over runs whose IDs are locked by a hung transaction, and reports whether it has done so. Their
// numbers would delay the later writers of their conversations, so it voids them.
func (d *delivery) stepAside(ctx context.Context, runs []*run, failure error, tries *attempts) bool {
	if _, atFence := errors.AsType[lockedFence](failure); atFence || !d.isLocked(failure) || d.cfg.Dialect == SQLite {
		return false
	}
	var own []ticket
	for _, r := range runs {
		if !r.replayed { // The hung transaction probably has a replayed number itself.
			own = append(own, r.ticket)
		}
	}
	// Most locks end soon. But if one has lasted, the deliveries that have queued behind it need not wait as long again.
	key := d.lastingLock(runs[0].conversation)
	lasts, known := min(time.Since(runs[0].since), time.Since(tries.cleared)) >= d.cfg.Grace/2, isInUse(key)
	var patience time.Duration
	switch {
	case len(own) == 0, isSingle(runs), !lasts && (!known || runs[0].ranges > 1):
		return false
	case known: // The lower ranges are about to be voided too.
		patience = d.cfg.Grace / 2
	case !d.areIDsLocked(ctx, runs):
		tries.cleared = time.Now()
		return false
	}
	err := d.voidRanges(ctx, own, patience)
	for d.stepOver(ctx, err) {
		err = d.voidRanges(ctx, own, patience)
	}
	if err != nil {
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
		if d.isLocked(d.inTurn(ctx, part, func() error { return d.try(ctx, nil, trialRows(part, 2*trialMask)) })) {
			_ = pause(ctx, start) // If ctx has ended, the next trial fails, and deliver ends the runs.
			continue
		}
		passed()
		runs = slices.DeleteFunc(runs, func(r *run) bool { return slices.Contains(part, r) })
		d.diagnose(ctx, part)
		d.deliver(ctx, part)
	}
}

// areIDsLocked tells a lock on the runs' IDs from one on their numbers, on the table, or on a row that a trigger
// changes. A copy of the messages with other IDs first takes all locks that do not depend on those.
func (l *Log) areIDsLocked(ctx context.Context, runs []*run) bool {
	copies := trialRows(runs, trialMask)
	for _, t := range copies {
		for i, e := range t.entries {
			if e != nil {
				t.entries[i] = &Entry{ID: rand.Text(), Body: e.Body, Columns: e.Columns}
			}
		}
	}
	return l.isLocked(l.try(ctx, copies, trialRows(runs, 2*trialMask)))
}

// trialMask is irregular, because counters are advanced to round values. Twice it is below 2^53, which a table may enforce.
const trialMask = 0xb7e15 << 32

// trialRows returns the runs' rows with high bits of their numbers flipped, so that they meet no writer's number.
func trialRows(runs []*run, mask int64) []ticket {
	tickets := make([]ticket, len(runs))
	for i, r := range runs {
		tickets[i] = r.rows()
		tickets[i].seq ^= mask
		tickets[i].last = tickets[i].seq + r.last - r.seq
	}
	return tickets
}

var errTrial = errors.New("the transaction was only a trial")

// try inserts the first rows, and then returns the error of inserting the second. It always rolls back. On PostgreSQL,
// only an insert can meet the lock on an uncommitted row.
func (l *Log) try(ctx context.Context, first, second []ticket) error {
	return l.write(ctx, l.hungAfter(), func(tx *transaction) error {
		if l.insertRows(ctx, tx, first) != nil {
			return errTrial
		}
		return cmp.Or(l.insertRows(ctx, tx, second), errTrial)
	})
}
