package msglog

import (
	"bytes"
	"context"
	"database/sql"
	"errors"
	"slices"
	"time"
)

// callerError wraps an error from AppendWith's callback. Such errors are never retried.
type callerError struct{ error }

// delivery stores one message in one or more conversations. It works in rounds. Each round allocates a number for
// the conversations that have none, and then tries to insert the rows in one transaction. If the transaction fails,
// the delivery finds out why, and starts another round. Between rounds it holds no database connection.
type delivery struct {
	*Log
	id   string
	body []byte
	// with is the callback of AppendWith, which runs in the message's transaction. It is nil for other appends.
	with func(*sql.Tx, int64) error
	// inFanOut is set for a chunk of AppendMany.
	inFanOut bool
	// allocWait limits how long each round waits for its numbers. If it is 0, the delivery sets no limit of its own.
	allocWait time.Duration
	// If patient is set, a conversation whose allocation returns ErrUnavailable or ErrUnknownResult goes to late
	// instead of failing, however soon that happens. A Set that is down fails at once, before allocWait has passed.
	patient bool

	// shares is set while the next write may join a batch. Only a message's first attempt does so. That keeps
	// most duplicates, and the repeats of a hung message, from failing the transactions of other calls.
	shares bool
	// released is closed when the batch that the delivery has joined no longer writes its rows. It is nil before.
	released <-chan struct{}

	// pending holds the conversations in which the message is not known to be stored.
	pending []*target
	// unused holds the numbers that were allocated but will carry no message. finish voids them.
	unused []*ticket
	// allocErr is the error of the first allocation that failed. The other conversations still get the message.
	allocErr error
	// late holds the conversations that got no number within allocWait, and those that patient has kept from failing.
	// A fan-out tries them again after it has stored the others. lateErr is the error of the last such allocation.
	late    []*target
	lateErr error
}

// target is a delivery's state in one conversation. Its seq is 0 while it needs a number.
type target struct {
	ticket
	receipt *Receipt
	// numbers counts the numbers that the message has been given in this conversation.
	numbers int
	// since is the start of the grace period, after which this writer may void a long gap below its number. The
	// period starts with the allocation, and starts again whenever a lower number is seen to have got its row.
	since time.Time
}

func targetsOf(conversations []string, receipts []Receipt) []*target {
	targets := make([]*target, len(conversations))
	for i, c := range conversations {
		targets[i] = &target{ticket: ticket{position: position{conversation: c}}, receipt: &receipts[i]}
	}
	return targets
}

// run stores the message, and fills in the receipt of each target that gets a number. The targets that get none are
// reported in allocErr or late. Before it allocates, run waits for a slot of the semaphore with the given key.
func (d *delivery) run(ctx context.Context, key semaphoreKey, targets []*target) error {
	if err := d.checkTable(ctx); err != nil {
		return err
	}
	_, leave, err := enter(ctx, key, d.conversationAppendsMax())
	if err != nil {
		return err
	}
	d.pending = slices.Clone(targets)
	slices.SortFunc(d.pending, func(a, b *target) int { return a.compare(b.position) })
	d.shares = d.cfg.ShareTransactions && d.with == nil && len(d.body) <= sharedBodyMax && len(targets) <= sharedFanOutMax
	defer d.finish(ctx, leave)

	tries := attempts{start: time.Now()}
	for len(d.pending) > 0 {
		err := d.round(ctx)
		_, own := errors.AsType[callerError](err)
		switch {
		case err == nil:
			continue
		case own:
			return err
		case ctx.Err() != nil:
			return ctx.Err()
		}
		if err := tries.pauseAfter(ctx, err, errors.Is(err, errFenced) || d.isLocked(err)); err != nil {
			return err
		}
	}
	return nil
}

// round makes one attempt for the pending conversations. It returns nil if it has made progress.
func (d *delivery) round(ctx context.Context) error {
	admittedToShare := d.shares
	leave, err := d.allocate(ctx)
	if err != nil {
		return err
	}
	defer leave()
	ready := d.ready()
	if len(ready) == 0 {
		return nil
	}

	failure := errWriteAlone
	if d.shares {
		d.shares = false
		// A cancelled call returns while the batch goes on, and its caller may then reuse the body.
		d.released, failure = d.writeShared(ctx, ticketsOf(ready, &content{d.id, bytes.Clone(d.body)}), leave)
	}
	if failure != nil && admittedToShare {
		leavePool, err := d.enterSharedWrites(ctx)
		if err != nil {
			return err
		}
		defer leavePool()
	}
	if errors.Is(failure, errWriteAlone) {
		failure = d.writeAlone(ctx, ready, leave)
	}
	if _, own := errors.AsType[callerError](failure); own {
		return failure
	}
	progress := true
	if failure == nil {
		for _, t := range ready {
			*t.receipt = Receipt{Seq: t.seq}
		}
	} else {
		progress = d.diagnose(ctx, ready)
	}
	d.pending = slices.DeleteFunc(d.pending, func(t *target) bool { return t.receipt.Seq != 0 })
	if progress {
		return nil
	}
	return failure
}

// ready returns the pending conversations whose rows the next transaction inserts.
//
// If many numbers below a conversation's number have no row, its writer must wait for them until the grace
// period ends. Its row would fail the whole transaction, so the other conversations go first, without it.
func (d *delivery) ready() []*target {
	for _, t := range d.pending {
		t.voidGap = t.voidGap || time.Since(t.since) >= d.cfg.Grace
	}
	if ready := slices.DeleteFunc(slices.Clone(d.pending), (*target).mustWait); len(ready) > 0 {
		return ready
	}
	return slices.Clone(d.pending)
}

// ticketsOf returns copies of the targets' tickets, which a transaction may change.
func ticketsOf(targets []*target, message *content) []*ticket {
	tickets := make([]*ticket, len(targets))
	for i, t := range targets {
		tickets[i] = &ticket{position: t.position, content: message, voidGap: t.voidGap}
	}
	return tickets
}

// writeAlone tries to commit the targets' rows in a transaction of their own.
func (d *delivery) writeAlone(ctx context.Context, targets []*target, leaveAdmission func()) error {
	var callback func(*sql.Tx) error
	if d.with != nil {
		callback = func(tx *sql.Tx) error {
			// The application's callback may be slow, so the admission slot is freed for other conversations first.
			leaveAdmission()
			if err := d.with(tx, targets[0].seq); err != nil {
				return callerError{err}
			}
			return nil
		}
	}
	tickets := ticketsOf(targets, &content{d.id, d.body})
	return d.write(ctx, func(tx *sql.Tx) error { return d.insert(ctx, tx, tickets) }, callback)
}

// diagnose queries the table to find out why a transaction failed, because SQL drivers have no common error for a
// conflict. A conversation that already has the message gets its receipt. A conversation whose number is taken
// gives that number up, and gets a new one in the next round. diagnose reports whether it found either case. If its
// own queries fail, the next round tries again.
func (d *delivery) diagnose(ctx context.Context, tried []*target) (found bool) {
	positions, byName := make([]position, len(tried)), make(map[string]*target, len(tried))
	for i, t := range tried {
		positions[i], byName[t.conversation] = t.position, t
	}
	// The order of the two queries matters. A concurrent call with the same message ID may have taken a number.
	// Because the numbers are read first, the query for the ID is then sure to find that call's message.
	covers, err := d.covered(ctx, d.db, positions...)
	if err != nil {
		return false
	}
	from, args := d.messagesWithID(d.id, positions)
	err = d.query(ctx, d.db, "SELECT conversation, seq, body = ? FROM "+from, append([]any{d.body}, args...), func(rows *sql.Rows) error {
		var conversation string
		var seq int64
		var same sql.NullBool
		if err := rows.Scan(&conversation, &seq, &same); err != nil {
			return err
		}
		if t := byName[conversation]; t != nil {
			*t.receipt = Receipt{Seq: seq, Duplicate: true, Conflict: len(d.body) > 0 && !same.Bool}
		}
		return nil
	})
	if err != nil {
		return false
	}
	for i, t := range tried {
		if covers[i].last != t.last {
			// A lower number has got its row since the last attempt. The numbers that are still absent therefore
			// belong to a backlog of live writers, and must not be voided yet.
			t.since = time.Now()
		}
		t.last = covers[i].last
		switch {
		case t.taken():
			t.seq, found = 0, true
		case t.receipt.Duplicate:
			found = true
			if t.receipt.Seq != t.seq {
				d.unused = append(d.unused, &t.ticket)
			}
		}
	}
	return found
}

// finish voids the numbers that the delivery will not use: it stores placeholders for them, so that readers need not
// wait for their messages. It then calls leave. If the caller's context ends, finish returns, and the work continues
// in the background.
func (d *delivery) finish(ctx context.Context, leave func()) {
	for _, t := range d.pending {
		if t.seq != 0 {
			d.unused = append(d.unused, &t.ticket)
		}
	}
	if len(d.unused) == 0 {
		leave()
		return
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer leave()
		if d.released != nil {
			// A void could fail the batch that is still writing this number. The conversation's slot stays
			// taken meanwhile, because the number is still under way.
			<-d.released
		}
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
		defer cancel()
		// If this fails, readers void the numbers after the grace period.
		_ = d.retry(ctx, func() error { return d.voidUnused(ctx) })
	}()
	select {
	case <-done:
	case <-ctx.Done():
	}
}

// voidUnused makes one attempt to void the unused numbers. A placeholder must obey the same rules as a message (see
// fence.go). voidUnused therefore skips a number that is taken, or that follows a long gap which this writer may not
// void yet. A placeholder inside a long gap would let a slow writer store the next number.
func (d *delivery) voidUnused(ctx context.Context) error {
	positions := make([]position, len(d.unused))
	for i, c := range d.unused {
		positions[i] = c.position
	}
	covers, err := d.covered(ctx, d.db, positions...)
	if err != nil {
		return err
	}
	var tickets []*ticket
	for i, c := range d.unused {
		c.last = covers[i].last
		if !c.taken() && !c.mustWait() {
			tickets = append(tickets, c)
		}
	}
	if len(tickets) == 0 {
		return nil
	}
	return d.writeVoids(ctx, func(tx *sql.Tx) error { return d.insert(ctx, tx, tickets) })
}
