package msglog

import (
	"context"
	"time"
)

// This file keeps the retries of a hung transaction's messages from stopping the other appends. They must wait for
// that transaction, because it may still commit.

// writeInTurn is writeRuns for a delivery whose last attempt may have met a lock. Such deliveries take turns, so that
// those of one conversation use one connection.
func (d *delivery) writeInTurn(ctx context.Context, runs []*run, locked bool) error {
	if !locked || d.cfg.Dialect == SQLite { // There, every writer meets the one lock.
		return d.writeRuns(ctx, runs)
	}
	// A fresh number keeps its slot, so that a lock on the whole table does not let all callers take numbers.
	if !d.shared && runs[0].replayed {
		d.leaveConversation()
	}
	leave, err := enterFor(ctx, semaphoreKey{d.db, lockedSemaphore, d.cfg.Table, runs[0].conversation, 0}, 1, d.hungAfter())
	if err != nil {
		return err
	}
	defer leave()
	return d.writeRuns(ctx, runs)
}

// isInTheWay reports whether a locked run should give up its range, which turns a few absent numbers below it into
// a long gap. If a hung transaction has those, later writers could neither pass nor void the gap.
func (d *delivery) isInTheWay(r *run) bool {
	return r.below < r.seq-1 && !r.afterGap() && r.last-r.below >= fenceWidth && time.Since(r.since) > d.cfg.Grace/2
}
