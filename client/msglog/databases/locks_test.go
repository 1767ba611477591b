package databases

import (
	"bytes"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/client/msglog"
	"github.com/seqsvr/seqsvr/client/msglog/internal/logtest"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// These tests hang in a callback, whose transaction no idle limit ends.

func TestAppendsPassALastingLock(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, d database) {
		if d.Dialect == msglog.SQLite {
			return // It has one write lock.
		}
		for name, c := range map[string]struct {
			grace time.Duration
			test  func(*link)
		}{
			"a long gap follows it":              {time.Second, func(l *link) { l.gapAfterLock(0, nil) }},
			"it has the last number of a fence":  {time.Second, func(l *link) { l.gapAfterLock(31, nil) }},
			"a callback follows the gap":         {time.Second, func(l *link) { l.gapAfterLock(0, func(*sql.Tx, int64) error { return nil }) }},
			"batches repeat its message":         {4 * time.Second, func(l *link) { l.retriesBesideLock(12, 40) }},
			"shared batches repeat its message":  {4 * time.Second, (*link).sharedRetriesBesideLock},
			"a batch of many rooms repeats it":   {time.Second, (*link).manyRoomsBesideLock},
			"a table lock takes few numbers":     {time.Second, (*link).tableLock},
			"a locked number is kept":            {time.Second, (*link).lockedNumber},
			"retries follow the gap":             {time.Second, (*link).retriesAfterGap},
			"a fan-out follows many gaps":        {time.Second, (*link).fanOutAfterGaps},
			"a trigger's lock takes no numbers":  {time.Second, (*link).lockedCounter},
			"a constraint refuses the trial":     {time.Second, (*link).limitedNumbers},
			"concurrent duplicates leave no gap": {time.Hour, (*link).concurrentDuplicates},
			"numbers must fit JavaScript":        {4 * time.Second, (*link).safeIntegers},
			"the counter was advanced":           {4 * time.Second, (*link).roundCounter},
			"a callback panics":                  {time.Second, (*link).panickingCallback},
			"a duplicate follows a slow range":   {6 * time.Second, (*link).duplicateAfterSlowRange},
		} {
			t.Run(name, func(t *testing.T) { c.test(newLink(t, d, 4, c.grace)) })
		}
	})
}

// lock starts to append the message "0". Its transaction stays open until finish is called with the callback's result.
func (l *link) lock(room string) (finish func(error) error) {
	entered, result, ended := make(chan struct{}), make(chan error, 1), make(chan error, 1)
	go func() {
		_, err := l.log.AppendWith(l.ctx, room, "0", nil, func(*sql.Tx, int64) error {
			close(entered)
			return <-result
		})
		ended <- err
	}()
	select {
	case <-entered:
	case err := <-ended:
		l.Fatal(err)
	}
	return func(err error) error {
		result <- err
		return <-ended
	}
}

// skip takes numbers without using them.
func (l *link) skip(room string, n int64) {
	_, err := l.numbers.AllocMany(l.ctx, []client.Request{{Key: client.In("conv", room), N: n}})
	must(l, err)
}

func (l *link) issued(room string) int64 {
	last, err := l.numbers.Current(l.ctx, client.In("conv", room))
	must(l, err)
	return last
}

// voids counts the void rows of a conversation, and the numbers that they cover.
func (l *link) voids(room string) (rows, numbers int64) {
	query := "SELECT COUNT(*), COALESCE(SUM(last_seq - seq + 1), 0) FROM " + l.cfg.Table + " WHERE message_id IS NULL AND conversation = '" + room + "'"
	must(l, l.db.QueryRowContext(l.ctx, query).Scan(&rows, &numbers))
	return rows, numbers
}

// has checks the IDs of all messages of a conversation.
func (l *link) has(room string, want ...string) {
	l.Helper()
	if got := l.messages(room); !slices.Equal(got, want) {
		l.Errorf("%s has %q, want %q", room, got, want)
	}
}

func (l *link) messages(room string) (got []string) {
	for cursor := int64(0); ; {
		page, err := l.log.Read(l.ctx, room, cursor, msglog.MaxLimit)
		must(l, err)
		for _, m := range page.Messages {
			got = append(got, m.ID)
		}
		if page.Cursor == cursor {
			return got
		}
		cursor = page.Cursor
	}
}

func ids(n int) (all []string) {
	for _, e := range entries("", n) {
		all = append(all, e.ID)
	}
	return all
}

// repeat starts several calls with one batch.
func (l *link) repeat(ctx context.Context, calls int, batch []msglog.Entry) (wait func() error) {
	var all sync.WaitGroup
	failures := make([]error, calls)
	for i := range calls {
		all.Go(func() { _, failures[i] = l.log.AppendBatch(ctx, batch) })
	}
	return func() error {
		all.Wait()
		return errors.Join(failures...)
	}
}

func (l *link) gapAfterLock(absent int64, callback func(*sql.Tx, int64) error) {
	if absent > 0 {
		l.skip("room", absent)
	}
	finish := l.lock("room")
	l.skip("room", 1000)
	waits := l.lockWaits()
	_, err := l.log.AppendWith(l.ctx, "room", "later", nil, callback)
	must(l, errors.Join(err, finish(nil)))
	if rows, _ := l.voids("room"); rows > 2+33 {
		l.Errorf("the gap takes %d rows", rows)
	}
	if n := l.lockWaits() - waits; n > 0 {
		l.Errorf("the fence has waited %d times in the server", n)
	}
	l.has("room", "0", "later")
}

// lockWaits returns how often MySQL or MariaDB has waited for a row, which takes a second or more.
func (l *link) lockWaits() (n int) {
	if l.cfg.Dialect == msglog.MySQL {
		must(l, l.db.QueryRow("SHOW GLOBAL STATUS LIKE 'Innodb_row_lock_waits'").Scan(new(string), &n))
	}
	return n
}

// The conversation has one free slot. If each call kept that for half the grace period, they would need far longer.
func (l *link) retriesBesideLock(calls, size int) {
	finish := l.lock("room")
	wait := l.repeat(l.ctx, calls, entries("room", size))
	numbers := int64(calls * size)
	testenv.Eventually(l, 3*l.cfg.Grace, "each call has voided its numbers", func() bool {
		_, voided := l.voids("room")
		return voided == numbers
	})
	notify.Pause(l.ctx, l.cfg.Grace/2)
	receipt, err := l.log.Append(l.ctx, "room", "later", nil)
	if err != nil || receipt.Seq != 1+numbers+1 {
		l.Errorf("got %+v, %v; the waiting calls must take no more numbers", receipt, err)
	}
	must(l, errors.Join(finish(nil), wait()))
	l.has("room", slices.Insert(ids(size), 1, "later")...)
}

func (l *link) sharedRetriesBesideLock() {
	l.cfg.ShareTransactions = true
	l.renewLog()
	l.retriesBesideLock(20, 8)
}

// Two conversations are locked. One callback fails, so the batch stores that message itself.
func (l *link) manyRoomsBesideLock() {
	var batch []msglog.Entry
	for i := range 10 {
		batch = append(batch, entries(fmt.Sprint("room", i), 40)...)
	}
	commit, fail := l.lock("room3"), l.lock("room7")
	wait := l.repeat(l.ctx, 1, batch)
	testenv.Eventually(l, testTimeout/4, "the locked ranges are voided", func() bool {
		_, first := l.voids("room3")
		_, second := l.voids("room7")
		return first >= 40 && second >= 40
	})
	refusal := errors.New("refused")
	if err := fail(refusal); !errors.Is(err, refusal) {
		l.Errorf("got %v", err)
	}
	for i := range 10 {
		if room := fmt.Sprint("room", i); i != 3 {
			testenv.Eventually(l, testTimeout/4, room+" is stored", func() bool { return len(l.messages(room)) == 40 })
		}
	}
	must(l, errors.Join(commit(nil), wait()))
	for i := range 10 {
		l.has(fmt.Sprint("room", i), ids(40)...)
	}
}

// Reads pass the lock. It ends before a timer frees the conversation's two slots.
func (l *link) tableLock() {
	lock, unlock := []string{"BEGIN", "LOCK TABLE " + l.cfg.Table + " IN SHARE MODE"}, "ROLLBACK"
	if l.cfg.Dialect == msglog.MySQL {
		lock = []string{"SET TRANSACTION ISOLATION LEVEL REPEATABLE READ", "BEGIN", "DELETE FROM " + l.cfg.Table}
	}
	conn, err := l.db.Conn(l.ctx)
	must(l, err)
	defer conn.Close()
	for _, statement := range lock {
		_, err := conn.ExecContext(l.ctx, statement)
		must(l, err)
	}
	ctx, cancel := context.WithTimeout(l.ctx, 2*l.cfg.Grace)
	defer cancel()
	if l.repeat(ctx, 12, entries("room", 3))() == nil {
		l.Error("the calls have passed the lock")
	}
	if n := l.issued("room"); n > 2*3 {
		l.Errorf("the calls have taken %d numbers", n)
	}
	_, err = conn.ExecContext(l.ctx, unlock)
	must(l, err)
}

// The lock ends just after a failed attempt, when the call has waited long enough to step aside.
func (l *link) lockedNumber() {
	hung, err := l.db.BeginTx(l.ctx, nil)
	must(l, err)
	_, err = hung.Exec("INSERT INTO " + l.cfg.Table + " (conversation, seq, last_seq, created_ms) VALUES ('room', 1, 1, 0)")
	must(l, err)
	due := sync.OnceValue(func() time.Time { return time.Now().Add(l.cfg.Grace / 2) })
	l.before.Store(new(func(request []byte) {
		if bytes.Contains(request, []byte(checkAfterInsert)) && time.Now().After(due()) {
			_ = hung.Rollback()
		}
	}))
	l.stores(entries("room", 2))
}

func (l *link) retriesAfterGap() {
	finish := l.lock("room")
	l.skip("room", 100)
	wait := l.repeat(l.ctx, 1, entries("room", 3))
	testenv.Eventually(l, testTimeout/4, "the call has voided its numbers", func() bool {
		_, voided := l.voids("room")
		return voided == 100+3-30 // The step leaves 30 numbers to the readers.
	})
	must(l, errors.Join(finish(nil), wait()))
	l.has("room", ids(3)...)
}

// The call steps over the start of all gaps, instead of searching for the locked one.
func (l *link) fanOutAfterGaps() {
	finish, rooms := l.lock("b"), []string{"a", "b", "c"}
	for _, room := range rooms {
		l.skip(room, 100)
	}
	_, err := l.log.AppendMany(l.ctx, rooms, "later", nil)
	must(l, errors.Join(err, finish(nil)))
	if rows, _ := l.voids("a"); rows != 1+32 {
		l.Errorf("an unlocked gap takes %d rows", rows)
	}
	l.has("b", "0", "later")
}

// A trigger counts the messages in a row that the application locks for a while.
func (l *link) lockedCounter() {
	const count = " AFTER INSERT ON $T FOR EACH ROW "
	setup := []string{"CREATE TABLE $T_count (id INT PRIMARY KEY, n INT)", "INSERT INTO $T_count VALUES (1, 0)"}
	body := "BEGIN IF NEW.message_id IS NOT NULL THEN UPDATE $T_count SET n = n + 1 WHERE id = 1; END IF; "
	if l.cfg.Dialect == msglog.MySQL {
		setup = append(setup, "CREATE TRIGGER $T_counts"+count+body+"END")
	} else {
		setup = append(setup, "CREATE FUNCTION $T_counts() RETURNS trigger LANGUAGE plpgsql AS '"+body+"RETURN NULL; END'",
			"CREATE TRIGGER counts"+count+"EXECUTE FUNCTION $T_counts()")
	}
	for _, statement := range setup {
		_, err := l.db.Exec(strings.ReplaceAll(statement, "$T", l.cfg.Table))
		must(l, err)
	}
	holder, err := l.db.BeginTx(l.ctx, nil)
	must(l, err)
	_, err = holder.Exec("UPDATE " + l.cfg.Table + "_count SET n = 0")
	must(l, err)
	var trials atomic.Int64 // Only PostgreSQL gets the numbers as text.
	l.before.Store(new(func(request []byte) {
		trials.Add(int64(bytes.Count(request, fmt.Append(nil, 0xb7e15<<32+1))))
	}))
	start := time.Now()
	time.AfterFunc(2*l.cfg.Grace, func() { _ = holder.Rollback() })
	l.stores(entries("room", 3))
	if n := trials.Load(); n > int64(time.Since(start)/(l.cfg.Grace/2)) {
		l.Errorf("%d trials in %v", n, time.Since(start))
	}
}

func (l *link) safeIntegers() {
	logtest.Exec(l, l.db, "ALTER TABLE "+l.cfg.Table+" ADD CHECK (seq BETWEEN 0 AND 9007199254740991)")
	l.retriesBesideLock(3, 40)
}

// The trials must not land on the numbers that the conversation had before.
func (l *link) roundCounter() {
	for _, to := range []int64{1 << 51, 1 << 52} {
		room := fmt.Sprint("room", to)
		_, err := l.log.Append(l.ctx, room, "old", nil)
		must(l, err)
		logtest.Exec(l, l.db, fmt.Sprintf("INSERT INTO %s (conversation, seq, last_seq, created_ms) VALUES ('%s', 2, %d, 0)", l.cfg.Table, room, to))
		_, err = l.numbers.Advance(l.ctx, client.In("conv", room), to)
		must(l, err)
		finish := l.lock(room)
		wait := l.repeat(l.ctx, 1, entries(room, 3))
		testenv.Eventually(l, 3*l.cfg.Grace, "the call has voided its numbers", func() bool {
			rows, _ := l.voids(room)
			return rows == 1+3
		})
		must(l, errors.Join(finish(nil), wait()))
	}
}

func (l *link) limitedNumbers() {
	_, err := l.db.Exec("ALTER TABLE " + l.cfg.Table + " ADD CHECK (seq < 1000)")
	must(l, err)
	finish := l.lock("room")
	wait := l.repeat(l.ctx, 1, entries("room", 3))
	notify.Pause(l.ctx, 2*l.cfg.Grace)
	must(l, errors.Join(finish(nil), wait()))
	if n := l.issued("room"); n != 1+3 {
		l.Errorf("the calls have taken %d numbers", n)
	}
}

// Each range follows a long gap until the one below it is voided.
func (l *link) concurrentDuplicates() {
	l.db.SetMaxOpenConns(12)
	l.stores(entries("room", 40))
	must(l, l.repeat(l.ctx, 6, entries("room", 40))())
	if _, voided := l.voids("room"); voided != 6*40 {
		l.Errorf("%d numbers are voided", voided)
	}
}

// The range below the duplicate gets its last row only after the call has returned.
func (l *link) duplicateAfterSlowRange() {
	l.stores(entries("room", 40))
	l.skip("room", 40)
	must(l, l.repeat(l.ctx, 1, entries("room", 40))())
	if rows, _ := l.voids("room"); rows != 0 {
		l.Fatalf("the duplicate has made %d voids after a long gap", rows)
	}
	logtest.Exec(l, l.db, "INSERT INTO "+l.cfg.Table+" (conversation, seq, last_seq, created_ms) VALUES ('room', 41, 80, 0)")
	testenv.Eventually(l, testTimeout/4, "the duplicate's numbers are void", func() bool {
		_, numbers := l.voids("room")
		return numbers == 80
	})
}

func (l *link) panickingCallback() {
	defer func() {
		if got := recover(); got != "broken" || l.ctx.Err() != nil {
			l.Fatalf("recovered %v, and the context has %v", got, l.ctx.Err())
		}
		_, err := l.log.Append(l.ctx, "room", "a", nil)
		must(l, err)
		l.has("room", "a")
	}()
	_, _ = l.log.AppendWith(l.ctx, "room", "a", nil, func(*sql.Tx, int64) error { panic("broken") })
}
