package msglog

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"time"
)

// Every append takes the same path:
//
//   - A call divides its messages into runs (run.go). A run is consecutive messages of one conversation.
//   - A delivery (delivery.go) takes a range of numbers for each of its runs, and stores them in one transaction.
//   - With Config.ShareTransactions, the queue (queue.go) makes one delivery of the runs of many small calls.
//     Otherwise, and for the runs that the queue hands back, the call makes its own deliveries.

// briefAllocWait is shorter than the default grace period, so that readers do not void the numbers
// of a delivery while it waits for its slowest key.
const briefAllocWait = 500 * time.Millisecond

// call is the state of one call of an append method.
type call struct {
	*Log
	with     func(*sql.Tx, int64) error
	receipts []Receipt
	// failed has the conversations in which a run has failed. Their later runs must not overtake it.
	failed map[string]bool
	// err is the error of the first run that has failed.
	err error
}

// append stores messages, and always returns a receipt for each.
func (l *Log) append(ctx context.Context, messages []addressed, with func(*sql.Tx, int64) error) ([]Receipt, error) {
	c := call{Log: l, with: with, receipts: make([]Receipt, len(messages)), failed: map[string]bool{}}
	if l.cfg.Numbers == nil {
		return c.receipts, errors.New("appending needs Config.Numbers")
	}
	for i, m := range messages {
		c.receipts[i].Err = l.checkMessage(m)
	}
	waves, repeats := divide(ctx, messages, c.receipts)
	if len(waves) > 0 {
		if err := l.checkTable(ctx); err != nil {
			return c.receipts, err
		}
	}
	for _, runs := range waves {
		runs = slices.DeleteFunc(runs, func(r *run) bool { return c.failed[r.conversation] })
		if l.cfg.ShareTransactions && with == nil && isSmall(messages) {
			runs = c.share(ctx, runs)
		}
		if err := c.deliverAlone(ctx, runs, len(runs) > 1); err != nil {
			return c.receipts, err
		}
	}
	if c.err != nil {
		return c.receipts, c.err
	}
	if err := c.findRepeats(ctx, messages, repeats); err != nil {
		return c.receipts, err
	}
	return c.receipts, c.permanentError(messages)
}

// permanentError returns the error of the first message that is not stored, or nil. ErrConflict comes last, because
// it promises that all messages without a conflict are stored.
func (c *call) permanentError(messages []addressed) (conflict error) {
	for i, r := range c.receipts {
		switch m, conflicts := messages[i], errors.Is(r.Err, ErrConflict); {
		case conflicts && conflict == nil:
			conflict = fmt.Errorf("ID %q, number %d of %q: %w", m.ID, r.Seq, m.conversation, r.Err)
		case conflicts, r.Err == nil:
		case len(messages) == 1:
			return r.Err
		default:
			return fmt.Errorf("index %d, in %.*q: %w", i, textBytesMax, m.conversation, r.Err)
		}
	}
	return conflict
}

// collect takes the results of a run that its delivery has ended, or adds it to late if it gets another delivery.
func (c *call) collect(r *run, late []*run, again bool) []*run {
	if r.late && again {
		return append(late, r.again())
	}
	for i, place := range r.places {
		c.receipts[place] = r.receipts[i]
	}
	if r.err != nil {
		c.failed[r.conversation], c.err = true, cmp.Or(c.err, r.err)
	}
	return late
}

// share passes runs to the queue, and returns those that the call has to deliver itself.
func (c *call) share(ctx context.Context, runs []*run) (late []*run) {
	c.queue.add(runs)
	for _, r := range runs {
		if r.await() {
			late = c.collect(r, late, true)
		} else {
			c.err = cmp.Or(c.err, ctx.Err())
		}
	}
	return late
}

// deliverAlone stores runs in deliveries of the call's own, a chunk at a time. It stops only if ctx ends or the
// database is down, because the other chunks would take numbers that they cannot store.
//
// A key that gets no number must not use up the time of the others. The first round therefore waits only
// briefly for numbers, and the second gives the remaining time to the runs that got none. Both
// use the same request IDs, so an allocation that was cut short wastes no number.
func (c *call) deliverAlone(ctx context.Context, runs []*run, brief bool) error {
	var late []*run
	chunks := chunksOf(runs)
	for i, chunk := range chunks {
		d := delivery{Log: c.Log, with: c.with}
		deadline, limited := ctx.Deadline()
		switch left := time.Until(deadline); {
		case brief && limited: // At least half of each chunk's share of the time is left for storing.
			d.allocWait = min(briefAllocWait, left/time.Duration(2*(len(chunks)-i)))
		case brief:
			d.allocWait = briefAllocWait
		case limited && len(runs) > 1: // A fifth of the time is left for storing.
			d.allocWait = left / 5 * 4
		}
		down, err := d.admitAndDeliver(ctx, chunk)
		for _, r := range chunk {
			late = c.collect(r, late, brief)
		}
		if down || err != nil {
			return cmp.Or(err, c.err)
		}
	}
	if len(late) == 0 {
		return nil
	}
	return c.deliverAlone(ctx, late, false)
}

// findRepeats fills in the receipts of the messages whose IDs an earlier message of the call has. If that one was
// rejected, its repeats are too, because they would be stored out of order.
func (c *call) findRepeats(ctx context.Context, messages []addressed, repeats []repetition) error {
	repeated := convert(repeats, func(r repetition) addressed { return messages[r.place] })
	found, err := c.findStored(ctx, repeated)
	for i, r := range repeats {
		c.receipts[r.place] = found[i]
		switch first := c.receipts[r.first]; {
		case err != nil, found[i].Seq != 0:
		case first.Seq == 0:
			c.receipts[r.place] = first
		default:
			err = fmt.Errorf("the message %q was purged during the call", repeated[i].ID)
		}
	}
	return err
}
