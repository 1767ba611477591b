package msglog

import (
	"context"
	"time"
)

// This file keeps the retries of a hung transaction's messages from stopping the other appends. They must wait for
// that transaction, because it may still commit.

// writeInTurn is writeRuns for a delivery whose last attempt may have met a lock. Deliveries that begin with the same
// conversation then take turns, so that they use one connection.
func (d *delivery) writeInTurn(ctx context.Context, runs []*run, locked bool) error {
	if !locked || d.cfg.Dialect == SQLite { // There, every writer meets the one lock.
		return d.writeRuns(ctx, runs)
	}
	// A delivery with new numbers keeps its slot for the grace period. A lock on the whole table would otherwise let
	// all callers take numbers at once.
	if !d.shared && (runs[0].replayed || time.Since(runs[0].since) >= d.cfg.Grace) {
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
