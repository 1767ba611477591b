package logtest

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/client/msglog"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// This file tests how the log reports waits, voids and outages.

// journal collects a room's events, or the lines of a logger.
type journal struct {
	mu    sync.Mutex
	lines []string
}

func (j *journal) Write(line []byte) (int, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.lines = append(j.lines, string(line))
	return len(line), nil
}

func (j *journal) matching(text string) []string {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(j.lines), func(line string) bool { return !strings.Contains(line, text) })
}

func (j *journal) await(t *testing.T, text string, n int) {
	t.Helper()
	testenv.EventuallySucceeds(t, Timeout/4, func() error {
		if len(j.matching(text)) < n {
			return fmt.Errorf("want %d of %q, got %q", n, text, j.matching(""))
		}
		return nil
	})
}

func (r *room) record() *journal {
	j, name := new(journal), r.Name()
	r.cfg.OnEvent = func(e msglog.Event) {
		if e.Conversation != name || e.Duration < 0 || e.Duration > Timeout || e.Kind == msglog.Waiting && e.Duration < 2*time.Second {
			r.Errorf("got %+v", e)
		}
		fmt.Fprintf(j, "%s %d-%d%s%s", e.Kind, e.Seq, e.Last, map[bool]string{true: " own"}[e.Own], map[bool]string{true: " failed"}[e.Err != nil])
	}
	return j
}

func (d Database) runEvents(t *testing.T) {
	db := d.Open(t)
	for name, test := range map[string]func(room){
		"each void is reported once":    room.voidEvents,
		"the hook may use the pool":     func(r room) { r.hookQueries(d) },
		"a stalled room is reported":    room.stalled,
		"a long wait is logged":         room.loggedWait,
		"an outage is not blamed on it": func(r room) { r.outage(d) },
	} {
		t.Run(name, func(t *testing.T) {
			test(room{t, db, msglog.Config{Dialect: d.Dialect, Space: "conv", Table: "messages", Grace: 20 * time.Millisecond}})
		})
	}
}

func (r room) voidEvents() {
	events := r.record()
	r.append("a", 1, 1)
	r.append("a", 1, 2)
	r.append("b", 5, 5)
	r.reads(0, "1:a 5:b")
	r.append("c", 100, 100)
	_, err := r.log().Follow(r.Context(), r.Name(), 100, 200, 1)
	must(r, err)
	r.batch("c d", "100* 202", 201)
	want := []string{"voided 2-2 own", "voided 3-4", "waited 3-3", "voided 6-99", "voided 200-200", "voided 101-199", "waited 101-101", "voided 201-201 own"}
	events.await(r.T, "", len(want))
	if got := events.matching(""); !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) {
		r.Errorf("got %q, want %q", got, want)
	}
}

func (r room) hookQueries(d Database) {
	r.db = d.Open(r)
	r.db.SetMaxOpenConns(1)
	queried := new(journal)
	r.cfg.OnEvent = func(e msglog.Event) {
		ctx, cancel := context.WithTimeout(r.Context(), Timeout/8)
		defer cancel()
		fmt.Fprint(queried, e.Kind, " ", r.db.PingContext(ctx))
	}
	r.append("b", 2, 2)
	r.reads(0, "2:b")
	if len(queried.matching("voided <nil>")) != 1 {
		r.Errorf("got %q", queried.matching(""))
	}
}

// A writer holds the transaction of number 1, and number 2 is stored.
func (r room) stalled() {
	if r.cfg.Dialect == msglog.SQLite {
		return // A hung writer holds its only write lock.
	}
	numbers := newNumbers(r.T)
	_, err := numbers.AllocN(r.Context(), client.In("conv", r.Name()), 2)
	must(r, err)
	hung, err := r.db.Begin()
	must(r, err)
	defer func() { _ = hung.Rollback() }()
	_, err = hung.Exec("INSERT INTO messages (conversation, seq, last_seq, created_ms, message_id) VALUES ('" + r.Name() + "', 1, 1, 0, 'a')")
	must(r, err)
	r.append("b", 2, 2)

	pushed := r.record()
	gateway, err := r.log().NewGateway(r.Context(), numbers, nil)
	must(r, err)
	defer gateway.Close()
	subscription, err := gateway.Add(r.Name(), 0)
	must(r, err)
	read := r.record()
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	tail := inBackground(func() error {
		_, err := r.log().Tail(ctx, r.Name(), 10)
		return err
	})
	read.await(r.T, "waiting 1-1", 2)
	cancel()
	if err := tail(); !errors.Is(err, context.Canceled) || !strings.Contains(err.Error(), "for the writer of number 1") {
		r.Errorf("got %v", err)
	}
	read.await(r.T, "waited 1-1 failed", 1)
	pushed.await(r.T, "waiting 1-1", 1)
	polled := r.record()
	_, err = r.log().FollowMany(r.Context(), []msglog.Follower{{Conversation: r.Name(), Issued: 2, Reported: time.Now().Add(-5 * time.Second)}})
	must(r, err)
	polled.await(r.T, "waiting 1-1", 1)

	must(r, hung.Commit())
	_, err = subscription.Next(r.Context())
	must(r, err)
	pushed.await(r.T, "waited 1-1", 1)
	if got := slices.Concat(pushed.matching("void"), read.matching("void")); len(got) > 0 {
		r.Errorf("got %q, although no void was committed", got)
	}
}

// defaultLogger keeps the suites of several databases from replacing the default logger together.
var defaultLogger sync.Mutex

func (r room) loggedWait() {
	defaultLogger.Lock()
	defer defaultLogger.Unlock()
	defer slog.SetDefault(slog.Default())
	logged := new(journal)
	slog.SetDefault(slog.New(slog.NewTextHandler(logged, nil)))
	r.cfg.Grace = time.Hour
	r.append("b", 2, 2)
	log := r.log()
	testenv.Eventually(r, Timeout, "a read has used up its deadline while it waited", func() bool {
		ctx, cancel := context.WithTimeout(r.Context(), 200*time.Millisecond)
		defer cancel()
		_, err := log.Read(ctx, r.Name(), 0, 1)
		return strings.Contains(fmt.Sprint(err), "waited")
	})
	logged.await(r.T, "conversation="+r.Name()+" number=1", 1)
}

// The connection breaks at each statement of the check in turn.
func (r room) outage(d Database) {
	counted := &counter{driver: r.db.Driver(), source: d.Source}
	r.db = sql.OpenDB(counted)
	defer r.db.Close()
	for healthy := int64(0); ; healthy++ {
		last := counted.statements.Load() + healthy
		counted.prepare.Store(new(func(string) error {
			if counted.statements.Load() > last {
				return errors.New("connection reset")
			}
			return nil
		}))
		_, err := r.log().Read(r.Context(), r.Name(), 0, 1)
		if err == nil {
			return
		}
		// The log closes a connection whose settings it cannot restore.
		if !strings.Contains(err.Error(), "connection reset") && !errors.Is(err, sql.ErrConnDone) || strings.Contains(err.Error(), "needs") {
			r.Fatalf("after %d statements: got %v", healthy, err)
		}
	}
}
