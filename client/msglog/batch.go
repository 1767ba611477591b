package msglog

import (
	"context"
	"database/sql"
	"errors"
	"slices"
	"sync"
	"time"
)

// This file lets concurrent appends share a transaction; see Config.ShareTransactions.
//
// Only the write is shared. Each call keeps its own delivery, which allocates its numbers, finds out why
// its rows were refused, and retries alone. A batch never tells a call of another call's error.
//
// A batch accepts members until its transaction is ready for the insert. The first member therefore waits
// for nobody, and those that arrive while the transaction begins are stored sooner than they would be alone.

const (
	// batchRowsMax and sharedBodyMax limit a batch to 1 MiB. A larger body gains little from sharing.
	batchRowsMax  = 128
	sharedBodyMax = 8 << 10
	// sharedFanOutMax is the largest fan-out that joins a batch. A larger one makes good use of its own transaction.
	sharedFanOutMax = 8
	// batchesAtOnce is how many batches write to a table at once. One can begin while the other commits.
	// More would only make the batches smaller, which costs the database's CPU.
	batchesAtOnce = 2
	// A batch counts as hung after a tenth of the grace period, which exceeds a normal write, but no
	// sooner than batchStallMin.
	batchStallMin = 100 * time.Millisecond
	// batchParts is the number of parts into which a failed batch is split. If each member went alone at
	// once, a few bad rows would turn most batches into single transactions.
	batchParts = 8
)

// errWriteAlone tells a member that its batch has given up on its rows, and that it must write them itself.
var errWriteAlone = errors.New("the rows need a transaction of their own")

// member is one call's part of a batch.
type member struct {
	// tickets belong to the batch until done is closed.
	tickets []*ticket
	// cancelled is the Done channel of the call's context.
	cancelled <-chan struct{}
	// leaveAdmission frees the call's admission slot.
	leaveAdmission func()
	// The batch sets err, and then closes done. It does not write the member's rows after that.
	done chan struct{}
	err  error
}

// writeBatch writes the rows of several calls. Its goroutines end when all its members are done.
type writeBatch struct {
	// log is the first member's. The others have the same pool and table.
	log *Log
	// cancel ends the batch's context when no call waits for it any more.
	cancel context.CancelFunc
	// repeatUntil is when the batch stops repeating failed transactions. Only the run that has the members uses it.
	repeatUntil time.Time

	// The remaining fields are guarded by openBatches.Mutex.

	// members no longer changes once sealed is set.
	members []*member
	sealed  bool
	// rows counts the members' tickets, and waiting the calls that have not returned.
	rows, waiting int
}

type batchKey struct {
	db    *sql.DB
	table string
}

// openBatches has the batch that the next append to each table joins. Such a batch is neither sealed
// nor cancelled. All Logs of a process that use the same pool and table share their batches.
var openBatches = struct {
	sync.Mutex
	byKey map[batchKey]*writeBatch
}{byKey: map[batchKey]*writeBatch{}}

// writeShared inserts rows in a transaction with those of other calls. It returns nil once they are
// committed. Any error other than errWriteAlone is one that the rows would have got alone.
//
// If ctx ends first, the batch may still be writing the rows. It has finished with them when released is closed.
func (l *Log) writeShared(ctx context.Context, tickets []*ticket, leaveAdmission func()) (released <-chan struct{}, err error) {
	m := &member{tickets: tickets, cancelled: ctx.Done(), leaveAdmission: leaveAdmission, done: make(chan struct{})}
	b := l.joinBatch(m)
	defer b.leave(m)
	select {
	case <-m.done:
		return m.done, m.err
	case <-ctx.Done():
		return m.done, ctx.Err()
	}
}

// joinBatch adds a member to the table's open batch, or starts a new batch.
func (l *Log) joinBatch(m *member) *writeBatch {
	openBatches.Lock()
	defer openBatches.Unlock()
	key := batchKey{l.db, l.cfg.Table}
	b := openBatches.byKey[key]
	if b == nil || b.rows+len(m.tickets) > batchRowsMax {
		// The context is not the first member's, because its values and its deadline are not those of the others.
		ctx, cancel := context.WithCancel(context.Background())
		b = &writeBatch{log: l, cancel: cancel}
		openBatches.byKey[key] = b
		go b.run(ctx)
	}
	b.members = append(b.members, m)
	b.rows += len(m.tickets)
	b.waiting++
	return b
}

// leave notes that a member's call returns. Its rows are withdrawn, unless the batch has begun to write them.
func (b *writeBatch) leave(m *member) {
	openBatches.Lock()
	defer openBatches.Unlock()
	if !b.sealed {
		b.members = slices.DeleteFunc(b.members, func(other *member) bool { return other == m })
		b.rows -= len(m.tickets)
		close(m.done)
	}
	b.waiting--
	if b.waiting == 0 {
		b.stopAccepting()
		b.cancel()
	}
}

// seal fixes the batch's members. It returns them only to its first caller, so that only one run writes them.
func (b *writeBatch) seal() []*member {
	openBatches.Lock()
	defer openBatches.Unlock()
	if b.sealed {
		return nil
	}
	b.sealed = true
	b.stopAccepting()
	// While the batch searches for a bad row, the numbers of the others become overdue. If many rows are bad, or each
	// attempt is slow, the members therefore soon go alone, and concurrently.
	b.repeatUntil = time.Now().Add(b.log.cfg.Grace / 4)
	return b.members
}

// stopAccepting makes later calls start another batch. The caller holds openBatches.Mutex.
func (b *writeBatch) stopAccepting() {
	key := batchKey{b.log.db, b.log.cfg.Table}
	if openBatches.byKey[key] == b {
		delete(openBatches.byKey, key)
	}
}

// run waits for the batch's turn, and writes it. If ctx ends before that, all members have withdrawn.
func (b *writeBatch) run(ctx context.Context) {
	l := b.log
	_, leaveTurn, err := enter(ctx, semaphoreKey{db: l.db, kind: batchSemaphore, table: l.cfg.Table}, batchesAtOnce)
	if err != nil {
		return
	}
	defer leaveTurn()
	leavePool, err := l.enterSharedWrites(ctx)
	if err != nil {
		return
	}
	defer leavePool()

	// A connection that hangs before the insert must not hold all members. A second run then competes for them.
	stall := max(l.cfg.Grace/10, batchStallMin)
	hung := time.AfterFunc(stall, func() {
		leaveTurn()
		b.run(ctx)
	})
	b.write(ctx, sync.OnceValue(func() []*member {
		hung.Stop()
		members := b.seal()
		// If the transaction hangs later, its members must wait, but other appends get their places.
		hung = time.AfterFunc(stall, func() {
			leaveTurn()
			for _, m := range members {
				m.leaveAdmission()
			}
		})
		return members
	}))
	hung.Stop()
}

// enterSharedWrites waits until a batch, or a call that was admitted to join one, may use a connection. Many
// more of these calls are admitted than the database can serve alone, and a pool may have no limit of its own.
func (l *Log) enterSharedWrites(ctx context.Context) (leave func(), err error) {
	_, leave, err = enter(ctx, semaphoreKey{db: l.db, kind: sharedWritesSemaphore}, l.appendsMax())
	return leave, err
}

// write tries one transaction, and returns when all its members are done. It asks for them only once the
// transaction has begun, or has failed to.
func (b *writeBatch) write(ctx context.Context, getMembers func() []*member) {
	err := b.log.write(ctx, func(tx *sql.Tx) error {
		tickets := sortedTickets(getMembers())
		if len(tickets) == 0 {
			return context.Canceled // All members have withdrawn, or another run has them.
		}
		return b.log.insert(ctx, tx, tickets)
	}, nil)
	members := getMembers()
	switch {
	case err == nil || len(members) <= 1:
		finishMembers(err, members...)
	case errors.Is(err, errFenced):
		b.repeat(ctx, dismissRefused(members))
	default:
		// The error does not tell which row has caused it.
		partSize := (len(members) + batchParts - 1) / batchParts
		for part := range slices.Chunk(members, partSize) {
			b.repeat(ctx, part)
		}
	}
}

// repeat writes some members of a transaction that has failed.
func (b *writeBatch) repeat(ctx context.Context, members []*member) {
	var waiting []*member
	for _, m := range members {
		select {
		case <-m.cancelled:
			finishMembers(errWriteAlone, m)
		default:
			waiting = append(waiting, m)
		}
	}
	if len(waiting) <= 1 || time.Now().After(b.repeatUntil) {
		finishMembers(errWriteAlone, waiting...)
		return
	}
	b.write(ctx, func() []*member { return waiting })
}

// dismissRefused finishes the members that have a row in a conversation in which the fence has refused any
// row, and returns the others. The accepted rows of such a conversation may have passed only because they
// followed the refused row, so they would fail the next transaction.
func dismissRefused(members []*member) (others []*member) {
	refusedIn := map[string]bool{}
	for _, m := range members {
		for _, t := range m.tickets {
			if t.refused {
				refusedIn[t.conversation] = true
			}
		}
	}
	for _, m := range members {
		switch {
		case anyRefused(m.tickets):
			finishMembers(errFenced, m)
		case slices.ContainsFunc(m.tickets, func(t *ticket) bool { return refusedIn[t.conversation] }):
			finishMembers(errWriteAlone, m)
		default:
			others = append(others, m)
		}
	}
	return others
}

func finishMembers(err error, members ...*member) {
	for _, m := range members {
		m.err = err
		close(m.done)
	}
}

// sortedTickets returns the members' tickets in the order in which all transactions lock their rows.
func sortedTickets(members []*member) (tickets []*ticket) {
	for _, m := range members {
		tickets = append(tickets, m.tickets...)
	}
	slices.SortFunc(tickets, func(a, b *ticket) int { return a.compare(b.position) })
	return tickets
}
