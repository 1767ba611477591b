package logtest

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/client/msglog"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// These tests check that no member of a batch changes the result of another.

// isolatingTransactions is how many transactions find one bad row among 64: all rows, eight eighths, and eight rows.
const isolatingTransactions = 17

// beside starts a call in a batch of 64, and checks that the others store their messages.
func (b *batches) beside(start func() *call) (c *call) {
	b.Helper()
	var others []*call
	b.together(64, func() {
		// As the first member, it goes alone while most of the others are still being written.
		c = start()
		b.awaitMembers(1)
		others = b.startQuiet(63)
	})
	b.stored(others...)
	return c
}

// enclose stores a row directly before and after a conversation. When InnoDB finds a duplicate key, it can also lock
// the gaps beside it. A neighbor in such a gap is repeated, and the number of transactions would depend on timing.
func (b *batches) enclose(room string) {
	b.insertVoid(room[:len(room)-1], 1, 1)
	b.insertVoid(room+"z", 1, 1)
}

func (b *batches) duplicate() {
	b.enclose("old")
	b.stored(b.start("old", "a", 1))
	b.returns(b.beside(func() *call { return b.start("old", "a", 1) }), msglog.Receipt{Seq: 1, Duplicate: true})
	b.tookTransactions(1 + isolatingTransactions)
}

func (b *batches) conflict() {
	b.enclose("old")
	b.stored(b.start("old", "a", 1))
	c := b.beside(func() *call { return b.startWith(b.log(&script{2}), "old", "a", []byte("other")) })
	b.returns(c, msglog.Receipt{Seq: 1, Duplicate: true, Conflict: true})
	b.hasRows(c.room, "1:a=a 2:void")
	b.tookTransactions(2 + isolatingTransactions)
}

func (b *batches) doubledID() {
	var others, twins []*call
	b.together(64, func() { others, twins = b.startQuiet(62), []*call{b.start("twins", "a", 1), b.start("twins", "a", 1)} })
	b.stored(others...)
	<-twins[0].done
	b.returns(twins[0], msglog.Receipt{Seq: 1, Duplicate: twins[0].receipt.Duplicate})
	b.returns(twins[1], msglog.Receipt{Seq: 1, Duplicate: !twins[0].receipt.Duplicate})
	b.hasRows(twins[0].room, "1:a=a")
}

func (b *batches) voidedNumber() {
	b.enclose("late")
	b.insertVoid("late", 1, 1)
	b.returns(b.beside(func() *call { return b.start("late", "a", 1, 2) }), msglog.Receipt{Seq: 2})
	b.tookTransactions(1 + isolatingTransactions)
}

func (b *batches) lockedRow() {
	if b.d.Dialect == msglog.SQLite {
		return // A hung writer holds its only write lock.
	}
	hung, err := b.d.Open(b).BeginTx(b.ctx, nil)
	must(b, err)
	_, err = hung.Exec("INSERT INTO messages (conversation, seq, last_seq, created_ms) VALUES ('" + b.room("locked") + "', 1, 1, 0)")
	must(b, err)
	c := b.beside(func() *call { return b.start("locked", "a", 1) })
	must(b, hung.Rollback())
	b.stored(c)
}

func (b *batches) rejectedRow() {
	statements := map[msglog.Dialect][]string{
		msglog.PostgreSQL: {
			"CREATE FUNCTION censor() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'censored'; END $$",
			"CREATE TRIGGER censor BEFORE INSERT ON messages FOR EACH ROW WHEN (NEW.message_id = 'rude') EXECUTE FUNCTION censor()",
		},
		msglog.MySQL: {"CREATE TRIGGER censor BEFORE INSERT ON messages FOR EACH ROW " +
			"IF NEW.message_id = 'rude' THEN SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'censored'; END IF"},
		msglog.SQLite: {"CREATE TRIGGER censor BEFORE INSERT ON messages WHEN NEW.message_id = 'rude' BEGIN SELECT RAISE(FAIL, 'censored'); END"},
	}[b.d.Dialect]
	db := b.d.Open(b)
	for _, statement := range statements {
		_, err := db.Exec(statement)
		must(b, err)
	}
	c := b.beside(func() *call { return b.start("rejected", "rude", 1) })
	if <-c.done; c.err == nil || !strings.Contains(c.err.Error(), "censored") {
		b.Errorf("got %+v, %v", c.receipt, c.err)
	}
	b.hasRows(c.room, "1:void")
}

// The grace period is so short that any failed transaction uses a quarter of it. Each member then goes alone.
func (b *batches) slowSearch() {
	b.grace = 4 * time.Nanosecond
	b.insertVoid("late", 1, 1)
	release := b.hold(&b.counted.inserts, math.MaxInt)
	var others []*call
	var late *call
	b.together(16, func() { others, late = b.startQuiet(15), b.start("late", "a", 1, 2) })
	// On a busy machine, the calls may be in several batches.
	testenv.Eventually(b, Timeout, "an insert is held", func() bool { return b.counted.inserts.holding() > 0 })
	batches := b.goroutines("(*writeBatch).run+")
	release()
	b.stored(others...)
	b.returns(late, msglog.Receipt{Seq: 2})
	if n := b.counted.sharedInserts.Load(); n > int64(batches) {
		b.Errorf("%d batches made %d shared inserts, so one was split", batches, n)
	}
}

// A void covers the numbers up to 999. The check accepts 501, because it sees the batch's own row 500.
func (b *batches) refusedConversation() {
	b.insertVoid("gap", 1, 999)
	var others, late []*call
	b.together(64, func() {
		others, late = b.startQuiet(62), []*call{b.start("gap", "a", 500, 1000), b.start("gap", "b", 501, 1001)}
	})
	b.stored(others...)
	b.returns(late[0], msglog.Receipt{Seq: 1000})
	b.returns(late[1], msglog.Receipt{Seq: 1001})
	b.hasRows(late[0].room, "1:void 1000:a=a 1001:b=b")
	// The batch is repeated once. Number 501 is refused alone, and both calls store their new numbers.
	b.tookTransactions(2 + 1 + 2)
	if n := b.counted.sharedInserts.Load(); n != 2 {
		b.Errorf("the other calls' rows were inserted %d times, want 2", n)
	}
}

// A slow reader has inserted void 5 after a purge through 9.
func (b *batches) voidBelowTheFloor() {
	b.insertVoid("purged", 0, 9)
	b.insertVoid("purged", 5, 5)
	b.returns(b.beside(func() *call { return b.start("purged", "a", 6, 10) }), msglog.Receipt{Seq: 10})
	b.reads("purged", "10:a")
}

// One batch has two long gaps of one conversation, and a number that must wait for its gap.
func (b *batches) longGaps() {
	afterLoss := func(seq int64) *msglog.Log {
		return b.log(allocFunc(func(context.Context, client.Key, ...client.CallOption) (client.Result, error) {
			return client.Result{First: seq, Count: 1, Discontinuity: &client.Hole{}}, nil
		}))
	}
	var calls []*call
	b.together(4, func() {
		calls = []*call{
			b.startWith(afterLoss(1000), "lost", "a", nil), b.start("lost", "b", 1001), b.startWith(afterLoss(5000), "lost", "c", nil),
			b.start("backlog", "b", 33),
		}
	})
	for i, seq := range []int64{1000, 1001, 5000} {
		b.returns(calls[i], msglog.Receipt{Seq: seq})
	}
	b.returns(b.start("lost", "late", 2, 999, 1002, 1040, 4999, 5001), msglog.Receipt{Seq: 5001})
	b.reads("lost", "1000:a 1001:b 5000:c 5001:late")
	b.hasRows(calls[3].room, "")
	b.returns(b.start("backlog", "a", 1), msglog.Receipt{Seq: 1})
	b.returns(calls[3], msglog.Receipt{Seq: 33})
}

// abandon cancels a call, and reuses its body once it has returned.
func (b *batches) abandon(c *call) {
	b.Helper()
	c.cancel()
	if <-c.done; !errors.Is(c.err, context.Canceled) {
		b.Fatalf("the cancelled call got %+v, %v", c.receipt, c.err)
	}
	clear(c.body)
}

// The cancelled call is the one that has started the batch.
func (b *batches) cancelledEarly() {
	release := b.hold(&b.counted.begins, 1)
	first := b.start("cancelled", "a", 1)
	b.awaitHeld(&b.counted.begins, 1)
	others := b.startQuiet(7)
	b.awaitMembers(8)
	b.abandon(first)
	if b.d.Dialect != msglog.SQLite { // There the open batch holds the only write lock.
		b.hasRows(first.room, "1:void")
	}
	release()
	b.stored(others...)
	b.hasRows(first.room, "1:void")
}

func (b *batches) cancelledBeforeInsert() { b.cancelledAt(&b.counted.inserts) }
func (b *batches) cancelledBeforeCommit() { b.cancelledAt(&b.counted.commits) }

// The batch goes on with the cancelled call's row, and the call's void does not get in its way.
func (b *batches) cancelledAt(stage *gate) {
	release := b.hold(stage, 1)
	var others []*call
	var cancelled *call
	b.together(8, func() { cancelled, others = b.start("cancelled", "a", 1), b.startQuiet(7) })
	b.awaitHeld(stage, 1)
	b.abandon(cancelled)
	notify.Pause(b.ctx, 100*time.Millisecond)
	release()
	b.stored(others...)
	b.hasRows(cancelled.room, "1:a=a")
	b.tookTransactions(1)
}

func (b *batches) cancelledBeforeRepeat() {
	b.insertVoid("gap", 1, 9)
	release := b.hold(&b.counted.inserts, 1)
	var others []*call
	var cancelled, refused *call
	b.together(8, func() {
		cancelled, refused, others = b.start("cancelled", "a", 1), b.start("gap", "a", 5, 10), b.startQuiet(6)
	})
	b.awaitHeld(&b.counted.inserts, 1)
	b.abandon(cancelled)
	release()
	b.stored(others...)
	b.returns(refused, msglog.Receipt{Seq: 10})
	b.hasRows(cancelled.room, "1:void")
}

func (b *batches) allCancelled() {
	for _, stage := range []*gate{&b.counted.begins, &b.counted.inserts} {
		b.prefix += "x"
		var calls []*call
		var release func()
		if stage == &b.counted.begins {
			release, calls = b.hold(stage, 1), b.startQuiet(4)
			b.awaitMembers(4)
		} else {
			release = b.hold(stage, 1)
			b.together(4, func() { calls = b.startQuiet(4) })
		}
		b.awaitHeld(stage, 1)
		for _, c := range calls {
			b.abandon(c)
		}
		release()
		for _, c := range calls {
			b.hasRows(c.room, "1:void")
		}
	}
}

// A batch loses its only member while it waits for the only connection. The next call must not join it.
func (b *batches) cancelledWhileWaiting() {
	b.db.SetMaxOpenConns(1)
	log := b.log(newNumbers(b.T))
	b.stored(b.startWith(log, "first", "a", nil)) // This checks the table, which needs the connection.
	hung, release := b.hangBatches(1)
	cancelled := b.startWith(log, "cancelled", "a", nil)
	b.awaitMembers(2)
	b.abandon(cancelled)
	next := b.startWith(log, "next", "a", nil)
	b.awaitMembers(2)
	release()
	b.stored(hung[0], next)
}

// hangBatches starts n batches of one row each, which stop before their commits.
func (b *batches) hangBatches(n int) (calls []*call, release func()) {
	b.grace = time.Second
	release = b.hold(&b.counted.commits, n)
	for i := range n {
		calls = append(calls, b.start(fmt.Sprint("hung", i), "a", 1))
		b.awaitHeld(&b.counted.commits, i+1)
	}
	return calls, release
}

func (b *batches) besideHungBatches() {
	if b.d.Dialect == msglog.SQLite {
		return // A hung writer holds its only write lock.
	}
	hung, release := b.hangBatches(3)
	b.stored(b.startQuiet(20)...)
	release()
	b.stored(hung...)
}

func (b *batches) besideHungBeginning() {
	if b.d.Dialect == msglog.SQLite {
		return // A hung writer holds its only write lock.
	}
	b.grace = time.Second
	release := b.hold(&b.counted.begins, 1)
	first := b.start("first", "a", 1)
	b.awaitHeld(&b.counted.begins, 1)
	b.stored(append(b.startQuiet(8), first)...)
	release()
}

// The connection that seemed to hang becomes ready while the other one is writing the rows.
func (b *batches) slowBeginning() {
	if b.d.Dialect == msglog.SQLite {
		return // It has one write transaction at a time.
	}
	b.grace = time.Second
	begin, commit := b.hold(&b.counted.begins, 1), b.hold(&b.counted.commits, 1)
	c := b.start("slow", "a", 1)
	b.awaitHeld(&b.counted.commits, 1)
	begin()
	testenv.Eventually(b, Timeout, "the slow run has ended", func() bool { return b.goroutines("(*writeBatch).run+") == 1 })
	commit()
	b.stored(c)
}

// The hung calls have had all admission slots.
func (b *batches) besideFullHungBatch() {
	if b.d.Dialect == msglog.SQLite {
		return // A hung writer holds its only write lock.
	}
	b.grace = time.Second
	admitted := 8 * b.limitPool()
	release := b.hold(&b.counted.commits, 1)
	var hung []*call
	b.together(admitted, func() { hung = b.startQuiet(admitted) })
	b.awaitHeld(&b.counted.commits, 1)
	b.stored(b.start("other", "a", 1))
	release()
	b.stored(hung...)
}

// The pool has no limit of its own, and the calls were admitted to share.
func (b *batches) replaysAreLimited() {
	if b.d.Dialect == msglog.SQLite {
		return // It has one write transaction at a time.
	}
	const appendsMax = 64
	log := b.log(allocFunc(func(context.Context, client.Key, ...client.CallOption) (client.Result, error) {
		return client.Result{First: 1, Count: 1, Replayed: true}, nil
	}))
	b.stored(b.startWith(log, "first", "a", nil)) // This checks the table.
	release := b.hold(&b.counted.begins, math.MaxInt)
	var calls []*call
	for i := range appendsMax + 10 {
		calls = append(calls, b.startWith(log, i, "a", nil))
	}
	b.awaitHeld(&b.counted.begins, appendsMax)
	notify.Pause(b.ctx, 300*time.Millisecond)
	if n := b.counted.begins.holding(); n != appendsMax {
		b.Errorf("%d transactions begin at once, want %d", n, appendsMax)
	}
	release()
	b.stored(calls...)
}

// The pool has no limit of its own.
func (b *batches) hungBatchesAreLimited() {
	if b.d.Dialect == msglog.SQLite {
		return // A hung writer holds its only write lock.
	}
	const appendsMax = 64
	hung, release := b.hangBatches(appendsMax)
	waiting := b.startQuiet(4)
	b.awaitMembers(appendsMax + 4)
	notify.Pause(b.ctx, 300*time.Millisecond)
	if n := b.counted.transactions.peak(); n > appendsMax {
		b.Errorf("%d transactions at once", n)
	}
	release()
	b.stored(append(hung, waiting...)...)
}

func (b *batches) lostReply() {
	b.counted.losesReply.Store(true)
	var calls []*call
	b.together(16, func() { calls = b.startQuiet(16) })
	for _, c := range calls {
		b.returns(c, msglog.Receipt{Seq: 1, Duplicate: true})
		b.hasRows(c.room, fmt.Sprintf("1:%s=%[1]s", c.id))
	}
}
