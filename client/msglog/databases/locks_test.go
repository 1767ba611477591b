package databases

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/client/msglog"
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
			"a batch of many rooms repeats it":   {time.Second, (*link).manyRoomsBesideLock},
			"a table lock takes few numbers":     {time.Second, (*link).tableLock},
			"a trigger's lock takes no numbers":  {time.Second, (*link).lockedCounter},
			"concurrent duplicates leave no gap": {time.Hour, (*link).concurrentDuplicates},
			"a frozen AppendWith ends":           {time.Second, (*link).frozenAppendWith},
			"a callback panics":                  {time.Second, (*link).panickingCallback},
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

// Two conversations are locked. One callback fails, so the batch stores that message itself.
func (l *link) manyRoomsBesideLock() {
	var batch []msglog.Entry
	for i := range 10 {
		batch = append(batch, entries(fmt.Sprint("room", i), 40)...)
	}
	commit, fail := l.lock("room3"), l.lock("room7")
	wait := l.repeat(l.ctx, 1, batch)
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
	time.AfterFunc(2*l.cfg.Grace, func() { _ = holder.Rollback() })
	l.stores(entries("room", 3))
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

// The server never gets the commit, and has no idle limit of its own that would end the transaction in time.
func (l *link) frozenAppendWith() {
	ctx, cancel := context.WithTimeout(l.ctx, 5*time.Second)
	defer cancel()
	finish := l.hang(`commit\b`, func() error {
		_, err := l.log.AppendWith(ctx, "room", "frozen", nil, func(*sql.Tx, int64) error { return nil })
		return err
	})
	_, err := l.log.Append(l.ctx, "room", "next", nil)
	must(l, err)
	l.has("room", "next")
	if finish() == nil {
		l.Error("the frozen call has succeeded")
	}
}
