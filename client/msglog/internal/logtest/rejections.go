package logtest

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

// This file tests that each entry of a batch gets its own permanent error.

// outcomes describes receipts. A duplicate's number has a star.
func outcomes(receipts []msglog.Receipt) string {
	var all []string
	for _, r := range receipts {
		switch {
		case r == msglog.Receipt{}:
			all = append(all, "open")
		case errors.Is(r.Err, msglog.ErrConflict):
			all = append(all, "conflict")
		case errors.Is(r.Err, client.ErrInvalidArgument) && r.Seq == 0:
			all = append(all, "rejected")
		default:
			all = append(all, fmt.Sprint(r.Seq)+map[bool]string{true: "*"}[r.Duplicate])
		}
	}
	return strings.Join(all, " ")
}

// strict is a table with constraints. Its column size is below 10, and its column tag is unique.
type strict struct {
	*testing.T
	db     *sql.DB
	cfg    msglog.Config
	source string
}

func (d Database) rejectedEntries(t *testing.T) {
	for name, test := range map[string]func(strict){
		"each kind of fault":             strict.eachFault,
		"a conflict is reported last":    strict.conflictBesideRejection,
		"a key that the space refuses":   strict.badKey,
		"a broken table rejects none":    strict.brokenTable,
		"a sequence rejects none":        strict.brokenSequence,
		"any error of a trigger":         strict.anyTriggerError,
		"a trigger skips a row":          strict.skippedRow,
		"a transient error rejects none": strict.transientError,
		"a broken outbox rejects none":   strict.brokenOutbox,
		"a policy is no missing right":   strict.policyAndRight,
		"a room refuses its voids":       strict.refusedVoid,
		"a repair rejects none":          strict.repairedTable,
		"a message is too large":         strict.tooLarge,
		"an erased message returns":      strict.erasedMessage,
		"a trigger sees the own columns": strict.columnsAtInsert,
		"one row costs one void":         strict.oneVoid,
		"consumers keep their order":     strict.consumers,
	} {
		for _, share := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", sharing ", share), func(t *testing.T) {
				db := d.Open(t)
				db.SetMaxOpenConns(8)
				d.recreateTable(t, db, []string{"size INTEGER CHECK (size < 10)", "tag VARCHAR(9) UNIQUE"})
				test(strict{t, db, msglog.Config{
					Dialect: d.Dialect, Numbers: newNumbers(t), Space: "conv", Table: "messages", Grace: time.Minute,
					Columns: []string{"size", "tag"}, ShareTransactions: share,
				}, d.Source})
			})
		}
	}
}

func (s strict) log() *msglog.Log {
	log, err := msglog.New(s.db, s.cfg)
	must(s, err)
	return log
}

// entry takes the names and values of its columns in turn.
func entry(room, id string, columns ...string) msglog.Entry {
	e := msglog.Entry{Conversation: room, ID: id, Body: []byte(id), Columns: map[string]string{}}
	for pair := range slices.Chunk(columns, 2) {
		e.Columns[pair[0]] = pair[1]
	}
	return e
}

func (s strict) appends(want string, entries ...msglog.Entry) error {
	s.Helper()
	ctx, cancel := context.WithTimeout(s.Context(), Timeout/4)
	defer cancel()
	receipts, err := s.log().AppendBatch(ctx, entries)
	if got := outcomes(receipts); got != want {
		s.Fatalf("got %q, %v; want %q", got, err, want)
	}
	return err
}

func (s strict) eachFault() {
	err := s.appends("1 rejected 1 rejected rejected 3 rejected rejected 6 rejected rejected",
		entry("a", "1", "tag", "x"), entry("a", ""), entry("b", "1"), entry("", "1"),
		entry("a", "2", "size", "10"), entry("a", "3"), entry("a", "4", "tag", "x"), entry("a", "5", "size", "lock timeout"),
		entry("a", "6"), entry("a", "7", "unlisted", ""), entry("a", "2", "size", "10"))
	if !errors.Is(err, client.ErrInvalidArgument) || !strings.Contains(err.Error(), `index 1, in "a"`) {
		s.Errorf("got %v", err)
	}
	// The grace period is long, so the rejected numbers must have their voids.
	ctx, cancel := context.WithTimeout(s.Context(), Timeout/4)
	defer cancel()
	if page, err := s.log().Tail(ctx, "a", 10); err != nil || labels(page) != "1:1 3:3 6:6" {
		s.Errorf("got %q, %v", labels(page), err)
	}
	if err := s.appends("rejected", entry("b", "2", "size", "10")); !errors.Is(err, client.ErrInvalidArgument) {
		s.Errorf("a single entry got %v", err)
	}
	must(s, s.appends("3", entry("b", "2", "size", "9")))
}

func (s strict) conflictBesideRejection() {
	must(s, s.appends("1 2", entry("a", "1"), entry("a", "2")))
	other := entry("a", "1")
	other.Body = []byte("other")
	if err := s.appends("conflict 2* rejected 6", other, entry("a", "2"), entry("a", "3", "size", "10"), entry("a", "4")); errors.Is(err, msglog.ErrConflict) {
		s.Errorf("the error promises that the other entries are stored: %v", err)
	}
}

func (s strict) badKey() {
	s.cfg.Space = "uid"
	_ = s.appends("rejected 1 rejected rejected 2", entry("ann", "1"), entry("7", "1"), entry("007", "1"), entry("ann", "2"), entry("7", "2"))
	s.cfg.Space = "misspelt"
	_ = s.appends("open open", entry("7", "3"), entry("8", "3"))
}

// The consumer must keep its entries until the table is repaired.
func (s strict) brokenTable() {
	Exec(s, s.db, "DROP TABLE messages", strings.Replace(s.log().Schema(), "PRIMARY KEY", "size INTEGER, tag TEXT, forgotten INTEGER NOT NULL, PRIMARY KEY", 1))
	if err := s.appends("open open", entry("a", "1"), entry("a", "2")); errors.Is(err, client.ErrInvalidArgument) {
		s.Errorf("got %v", err)
	}
}

// Rows were copied with their values of a serial column, so its sequence is behind the table, or is exhausted.
func (s strict) brokenSequence() {
	const insert = "INSERT INTO messages (conversation, seq, last_seq, created_ms, id) "
	switch s.cfg.Dialect {
	case msglog.PostgreSQL:
		Exec(s, s.db, "ALTER TABLE messages ADD id BIGSERIAL UNIQUE", insert+"SELECT 'old', n, n, 0, n FROM generate_series(1, 1000) n")
	case msglog.MySQL:
		Exec(s, s.db, "ALTER TABLE messages ADD id INT AUTO_INCREMENT UNIQUE", insert+"VALUES ('old', 1, 1, 0, 2147483647)")
	case msglog.SQLite:
		return // Only its primary key can be serial.
	}
	_ = s.appends("open open", entry("a", "1"), entry("a", "2"))
}

func (s strict) columnsAtInsert() {
	s.trigger("NEW.message_id IS NOT NULL AND COALESCE(NEW.size, 0) <> 1", refusals[s.cfg.Dialect][0])
	for size, want := range map[string]error{"1": nil, "2": client.ErrInvalidArgument} {
		called := false
		_, err := s.log().AppendEntry(s.Context(), entry("a", size, "size", size), func(*sql.Tx, int64) error { called = true; return nil })
		if !errors.Is(err, want) || called != (want == nil) {
			s.Errorf("the size %s: got %v; the callback has run: %t", size, err, called)
		}
	}
}

func (s strict) oneVoid() {
	var entries []msglog.Entry
	var want []string
	for i := range 200 {
		entries, want = append(entries, entry("a", fmt.Sprint(i))), append(want, fmt.Sprint(i+1))
	}
	entries[100].Columns["size"], want[100] = "10", "rejected"
	_ = s.appends(strings.Join(want, " "), entries...)
}

// Two consumers run the manual's loop on one queue. Some calls are cancelled, and a follower voids the numbers that they hold.
func (s strict) consumers() {
	s.cfg.Grace = 200 * time.Millisecond
	ctx, cancel := context.WithTimeout(s.Context(), Timeout)
	defer cancel()
	var queue []msglog.Entry
	var want []string
	for i, random := 0, testenv.Rand(1, 0); i < 150; i++ {
		e := entry("a", fmt.Sprint(i))
		if random.IntN(8) == 0 || i >= 60 && i < 100 {
			e.Columns["size"] = "10"
		} else {
			want = append(want, e.ID)
		}
		queue = append(queue, e)
	}
	var running sync.WaitGroup
	defer running.Wait()
	for consumer := range uint64(2) {
		log, random := s.log(), testenv.Rand(1, 1+consumer)
		running.Go(func() {
			for left := queue; len(left) > 0 && ctx.Err() == nil; {
				wait := Timeout
				if random.IntN(6) > 0 {
					wait = time.Duration(1+random.IntN(300)) * time.Millisecond
				}
				attempt, stop := context.WithTimeout(ctx, wait)
				receipts, _ := log.AppendBatch(attempt, left)
				stop()
				var open []msglog.Entry
				for i, r := range receipts {
					if r == (msglog.Receipt{}) {
						open = append(open, left[i])
					} else if (r.Err != nil) != (left[i].Columns["size"] != "") {
						s.Errorf("%+v got %+v", left[i], r)
					}
				}
				left = open
			}
		})
	}
	gateway, err := s.log().NewGateway(ctx, s.cfg.Numbers.(*client.Client), nil)
	must(s, err)
	defer gateway.Close()
	subscription, err := gateway.Add("a", 0)
	must(s, err)
	var got []string
	for len(got) < len(want) {
		page, err := subscription.Next(ctx)
		must(s, err)
		for _, m := range page.Messages {
			got = append(got, m.ID)
		}
	}
	if !slices.Equal(got, want) {
		s.Errorf("got %v, want %v", got, want)
	}
}
