package logtest

import (
	"bytes"
	"context"
	"database/sql"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/client/msglog"
	"github.com/seqsvr/seqsvr/internal/notify"
)

func (d Database) runBatches(t *testing.T) {
	for name, test := range map[string]func(*batches){
		"appends take few transactions":              (*batches).fewTransactions,
		"batches of any size take few texts":         (*batches).fewTexts,
		"a backlog waits without numbers":            (*batches).backlog,
		"one busy room wastes no number":             (*batches).busyRoom,
		"small fan-outs share":                       (*batches).smallFanOuts,
		"other writes go alone":                      (*batches).otherWritesGoAlone,
		"a duplicate harms no other":                 (*batches).duplicate,
		"a conflict harms no other":                  (*batches).conflict,
		"a doubled ID harms no other":                (*batches).doubledID,
		"a voided number harms no other":             (*batches).voidedNumber,
		"a locked row harms no other":                (*batches).lockedRow,
		"a trigger's rejection harms no other":       (*batches).rejectedRow,
		"a slow search ends":                         (*batches).slowSearch,
		"no part of a refused conversation is kept":  (*batches).refusedConversation,
		"a void below the floor admits no number":    (*batches).voidBelowTheFloor,
		"long gaps are fenced":                       (*batches).longGaps,
		"a call is cancelled before its batch":       (*batches).cancelledEarly,
		"a call is cancelled before the insert":      (*batches).cancelledBeforeInsert,
		"a call is cancelled before the commit":      (*batches).cancelledBeforeCommit,
		"a cancelled call is left out of the repeat": (*batches).cancelledBeforeRepeat,
		"a waiting batch is cancelled":               (*batches).cancelledWhileWaiting,
		"all calls are cancelled":                    (*batches).allCancelled,
		"appends continue beside hung batches":       (*batches).besideHungBatches,
		"appends continue beside a hung beginning":   (*batches).besideHungBeginning,
		"appends continue beside a full hung batch":  (*batches).besideFullHungBatch,
		"replayed calls take a limited number":       (*batches).replaysAreLimited,
		"a slow beginning writes nothing twice":      (*batches).slowBeginning,
		"hung batches take a limited number":         (*batches).hungBatchesAreLimited,
		"a commit's reply is lost":                   (*batches).lostReply,
	} {
		t.Run(name, func(t *testing.T) { test(d.startBatches(t)) })
	}
	t.Run("a batch keeps each body", d.SharedBodies)
}

func (b *batches) fewTransactions() {
	appends, want := 200, 2 // A batch has up to 128 rows.
	if b.d.Dialect == msglog.SQLite {
		appends, want = 64, 1 // No more are admitted at once.
	}
	// The calls use one log that has checked its table. Otherwise each would connect for a check of its own,
	// and together they could exceed the server's limit of connections.
	log := b.log(allocFunc(func(context.Context, client.Key, ...client.CallOption) (client.Result, error) {
		return client.Result{First: 1, Count: 1}, nil
	}))
	b.stored(b.startWith(log, "first", "a", nil))
	before := b.counted.transactions.begun()
	var calls []*call
	b.together(appends, func() {
		for i := range appends {
			id := fmt.Sprint("m", i)
			calls = append(calls, b.startWith(log, i, id, []byte(id)))
		}
	})
	b.stored(calls...)
	if n := b.counted.transactions.begun() - before; n != want {
		b.Errorf("%d appends took %d transactions, want %d", appends, n, want)
	}
}

func (b *batches) fewTexts() {
	const largest = 20
	for size := 1; size <= largest; size++ {
		var calls []*call
		b.together(size, func() {
			for i := range size {
				calls = append(calls, b.start(fmt.Sprint(size, "/", i), "a", 1))
			}
		})
		for _, c := range calls {
			b.returns(c, msglog.Receipt{Seq: 1})
		}
	}
	b.tookTransactions(largest)
	texts := 0
	for range b.counted.texts.Range {
		texts++
	}
	// The padded lists have 6 lengths here, in 2 statements. Three more statements set the lock wait or check the table.
	if texts > 15 {
		b.Errorf("batches of %d sizes took %d statement texts", largest, texts)
	}
}

func (b *batches) backlog() {
	const appends = 400
	b.grace = time.Second // A batch that waits for a connection must not give its admission slots away.
	admitted := 8 * b.limitPool()
	var allocated atomic.Int64
	log := b.log(allocFunc(func(context.Context, client.Key, ...client.CallOption) (client.Result, error) {
		allocated.Add(1)
		return client.Result{First: 1, Count: 1}, nil
	}))
	release := b.hold(&b.counted.begins, math.MaxInt)
	var calls []*call
	for i := range appends {
		calls = append(calls, b.startWith(log, i, "a", nil))
	}
	b.awaitMembers(admitted)
	notify.Pause(b.ctx, 500*time.Millisecond)
	// A process that is descheduled admits a few more.
	if n := allocated.Load(); n >= appends/2 {
		b.Errorf("%d appends have a number and wait for the database, want about %d", n, admitted)
	}
	release()
	b.stored(calls...)
}

// Two pools, as in two processes, keep at most one pool's worth of numbers under way in a conversation.
func (b *batches) busyRoom() {
	const appends = 600
	numbers := newNumbers(b.T)
	perRoom := b.limitPool() / 2
	logs := []*msglog.Log{b.log(numbers), b.d.newLog(b, b.d.openPool(b.T), numbers, b.grace)}
	var calls []*call
	b.together(perRoom, func() {
		for i := range appends / 2 {
			calls = append(calls, b.startWith(logs[0], "busy", fmt.Sprint(i), nil))
		}
	})
	for i := appends / 2; i < appends; i++ {
		calls = append(calls, b.startWith(logs[1], "busy", fmt.Sprint(i), nil))
	}
	ids := map[int64]string{}
	for _, c := range calls {
		<-c.done
		must(b, c.err)
		ids[c.receipt.Seq] = c.id
	}
	page, err := logs[0].Read(b.ctx, b.room("busy"), 0, msglog.MaxLimit)
	if err != nil || len(page.Messages) != appends || page.Cursor != appends {
		b.Fatalf("%d appends stored %d messages up to number %d: %v", appends, len(page.Messages), page.Cursor, err)
	}
	for _, m := range page.Messages {
		if m.ID != ids[m.Seq] {
			b.Errorf("number %d has %s, but was acknowledged to %s", m.Seq, m.ID, ids[m.Seq])
		}
	}
}

// Fan-outs share transactions, but take the ordinary admission slots.
func (b *batches) smallFanOuts() {
	const fanOuts = 60
	admitted := b.limitPool()
	log := b.log(newNumbers(b.T))
	var running sync.WaitGroup
	release := b.hold(&b.counted.begins, math.MaxInt)
	for i := range fanOuts {
		running.Go(func() {
			id := fmt.Sprint("m", i)
			receipts, err := log.AppendMany(b.ctx, []string{b.room(i), b.room(-1 - i)}, id, []byte(id))
			if err != nil || !slices.Equal(receipts, []msglog.Receipt{{Seq: 1}, {Seq: 1}}) {
				b.Errorf("%s: got %+v, %v", id, receipts, err)
			}
		})
	}
	b.awaitMembers(admitted)
	notify.Pause(b.ctx, 300*time.Millisecond)
	if n := b.members(); n == fanOuts {
		b.Errorf("all %d fan-outs have numbers and wait for the database", n)
	}
	release()
	running.Wait()
	for i := range fanOuts {
		for _, room := range []int{i, -1 - i} {
			b.hasRows(b.room(room), fmt.Sprintf("1:m%d=m%[1]d", i))
		}
	}
	b.tookTransactions(fanOuts - admitted + 1)
}

// While a batch is open, these calls pass it.
func (b *batches) otherWritesGoAlone() {
	if b.d.Dialect == msglog.SQLite {
		return // The open batch holds its only write lock.
	}
	numbers := newNumbers(b.T)
	log := b.log(numbers)
	_, err := numbers.Alloc(b.ctx, client.Name("conv", b.room("repeat")), client.WithRequestIDText("a"))
	must(b, err)
	// This call's first number is taken, and it gets the second once the batch is open.
	b.insertVoid("retry", 1, 1)
	var allocations gate
	var last atomic.Int64
	resume := b.hold(&allocations, 1)
	retry := b.startWith(b.log(allocFunc(func(context.Context, client.Key, ...client.CallOption) (client.Result, error) {
		if last.Add(1) > 1 {
			allocations.pass()
		}
		return client.Result{First: last.Load(), Count: 1}, nil
	})), "retry", "a", nil)
	b.awaitHeld(&allocations, 1)
	release := b.hold(&b.counted.begins, 1)
	waiting := b.start("waiting", "a", 1)
	b.awaitHeld(&b.counted.begins, 1)

	resume()
	b.returns(retry, msglog.Receipt{Seq: 2})
	b.stored(b.startWith(log, "repeat", "a", nil), b.startWith(log, "large", "a", bytes.Repeat([]byte("x"), 8<<10+1)))
	_, err = log.AppendWith(b.ctx, b.room("callback"), "a", nil, func(*sql.Tx, int64) error { return nil })
	must(b, err)
	var inboxes []string
	for i := range 9 {
		inboxes = append(inboxes, b.room(i))
	}
	_, err = log.AppendMany(b.ctx, inboxes, "a", nil)
	must(b, err)
	release()
	b.stored(waiting)
}

func (d Database) callersValues(t *testing.T) {
	b := d.startBatches(t)
	b.ctx = context.WithValue(b.ctx, tenant{}, "a tenant")
	b.stored(b.start("room", "a", 1))
	if has := b.counted.withTenant.Load() > 0; has == d.Share {
		t.Errorf("the transaction has the caller's value: %v", has)
	}
}

// SharedBodies checks that a batch stores the same IDs and bodies as single appends do. It uses the driver
// as an application does, so it also works through a pooler. The table must exist.
func (d Database) SharedBodies(t *testing.T) {
	const special = `{"a\", NULL} '?$1é`
	d.Share = true
	b := d.startBatches(t)
	b.db = d.Open(t)
	b.db.SetMaxOpenConns(1)
	log := b.log(newNumbers(t))
	bodies := [][]byte{nil, {}, {0}, []byte("\x00\xff\\x00 "), []byte(special), bytes.Repeat([]byte{0xfe, 0}, 4<<10), nil, {}}
	for _, batch := range [][][]byte{bodies, {nil, nil}, {{}, nil}, {bytes.Repeat([]byte{0, 1}, 1<<20)}} {
		b.prefix += "x"
		var alone, shared []*call
		for i, body := range batch {
			alone = append(alone, b.startWith(log, fmt.Sprint("alone", i), fmt.Sprint(special, i), body))
			b.returns(alone[i], msglog.Receipt{Seq: 1})
		}
		only, err := b.db.Conn(b.ctx)
		must(t, err)
		for i, body := range batch {
			shared = append(shared, b.startWith(log, fmt.Sprint("shared", i), fmt.Sprint(special, i), body))
		}
		if len(batch) > 1 {
			b.awaitMembers(len(batch))
		}
		must(t, only.Close())
		for i, c := range shared {
			b.stored(c)
			var nulls [2]bool
			for j, room := range []string{alone[i].room, c.room} {
				must(t, b.db.QueryRow("SELECT body IS NULL FROM messages WHERE conversation = '"+room+"'").Scan(&nulls[j]))
			}
			if nulls[0] != nulls[1] {
				t.Errorf("the body %#v is NULL alone and in a batch: %v", c.body, nulls)
			}
			// The database compares the bodies for this receipt, so it also notices another type.
			b.returns(b.startWith(log, fmt.Sprint("shared", i), c.id, c.body), msglog.Receipt{Seq: 1, Duplicate: true})
		}
		if d.Dialect == msglog.PostgreSQL {
			var transactions int
			must(t, b.db.QueryRow("SELECT count(DISTINCT xmin::text) FROM messages WHERE conversation LIKE '"+b.room("shared%'")).Scan(&transactions))
			if transactions != 1 {
				t.Errorf("%d bodies took %d transactions", len(batch), transactions)
			}
		}
	}
}
