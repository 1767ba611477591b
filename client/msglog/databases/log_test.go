package databases

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/client/msglog"
)

// script is an Allocator that returns the given numbers in order, and ignores request IDs.
type script []int64

func (s *script) Alloc(context.Context, client.Key, ...client.CallOption) (client.Result, error) {
	if len(*s) == 0 {
		return client.Result{}, client.ErrUnavailable
	}
	n := (*s)[0]
	*s = (*s)[1:]
	return client.Result{First: n, Count: 1, Prev: n - 1}, nil
}

type room struct {
	*testing.T
	db  *sql.DB
	cfg msglog.Config
}

func (r room) log(numbers ...int64) *msglog.Log {
	r.cfg.Numbers = (*script)(&numbers)
	log, err := msglog.New(r.db, r.cfg)
	must(r, err)
	return log
}

// append stores a message and checks which number it gets. The fake allocator returns the given
// numbers in order.
func (r room) append(id string, want int64, numbers ...int64) {
	r.Helper()
	if got, err := r.log(numbers...).Append(r.Context(), r.Name(), id, []byte(id+"\x00\xff")); err != nil || got.Seq != want {
		r.Fatalf("%s: got %+v, %v; want number %d", id, got, err, want)
	}
}

func (r room) reads(after int64, want string) {
	r.Helper()
	for _, limit := range []int{2, 1, msglog.MaxLimit} {
		var got []string
		for page, more := (msglog.Page{Cursor: after}), true; more; more = len(page.Messages) > 0 {
			var err error
			page, err = r.log().Read(r.Context(), r.Name(), page.Cursor, limit)
			must(r, err)
			if page.Purged {
				got = append(got, "purged")
			}
			for _, m := range page.Messages {
				if got = append(got, fmt.Sprint(m.Seq, ":", m.ID)); string(m.Body) != m.ID+"\x00\xff" || len(page.Messages) > limit {
					r.Errorf("body %q in a page of %d, with limit %d", m.Body, len(page.Messages), limit)
				}
			}
		}
		if strings.Join(got, " ") != want {
			r.Fatalf("after %d with limit %d: got %q, want %q", after, limit, got, want)
		}
	}
}

func (r room) unread(after, want int64) {
	r.Helper()
	read := map[string]int64{r.Name(): after, strings.ToUpper(r.Name()): 0}
	for i := range 250 {
		read[fmt.Sprint("empty", i)] = 0
	}
	got, err := r.log().Unread(r.Context(), read)
	if err != nil || len(got) != len(read) || got[r.Name()] != want || got[strings.ToUpper(r.Name())] != 0 {
		r.Fatalf("unread after %d: got %d of %d conversations, %v; want %d", after, got[r.Name()], len(got), err, want)
	}
}

func (r room) rows() (n int) {
	must(r, r.db.QueryRow("SELECT COUNT(*) FROM messages WHERE conversation = '"+r.Name()+"'").Scan(&n))
	return n
}

var cases = map[string]func(room){
	"a late writer takes a new number": func(r room) {
		r.append("a", 1, 1)
		r.append("c", 3, 3)
		r.reads(0, "1:a 3:c")
		r.append("b", 4, 2, 4)
		r.reads(3, "4:b")
		r.unread(1, 2)
	},
	"a reader waits for the grace period": func(r room) {
		r.cfg.Grace = time.Hour
		r.append("b", 2, 2)
		ctx, cancel := context.WithTimeout(r.Context(), 200*time.Millisecond)
		defer cancel()
		if page, err := r.log().Read(ctx, r.Name(), 0, 10); err == nil {
			r.Fatalf("read past an absent number: %+v", page)
		}
		r.append("a", 1, 1)
		r.reads(0, "1:a 2:b")
	},
	"a clock that is ahead only delays": func(r room) {
		r.append("b", 2, 2)
		_, err := r.db.Exec("UPDATE messages SET created_ms = 2 * created_ms WHERE conversation = '" + r.Name() + "'")
		must(r, err)
		r.reads(0, "2:b")
	},
	"a retry with a forgotten request ID is one message": func(r room) {
		r.append("a", 1, 1)
		for _, n := range []int64{1, 2, 5000} {
			if got, err := r.log(n).Append(r.Context(), r.Name(), "a", nil); err != nil || got != (msglog.Receipt{Seq: 1, Duplicate: true}) {
				r.Fatalf("number %d: got %+v, %v", n, got, err)
			}
		}
		r.reads(0, "1:a")
		r.unread(1, 0)
		r.append("A", 3, 3)
	},
	"a long gap takes constant space and is fenced": func(r room) {
		r.append("a", 1, 1)
		r.append("b", 6_280_001, 6_280_001)
		r.reads(0, "1:a 6280001:b")
		r.reads(70_000, "6280001:b")
		r.append("c", 6_280_002, 2, 33, 34, 900, 70_001, 6_280_000, 6_280_002)
		r.append("d", math.MaxInt64, math.MaxInt64)
		r.reads(1, "6280001:b 6280002:c 9223372036854775807:d")
		r.unread(0, 4)
		if n := r.rows(); n > 70 {
			r.Errorf("%d rows", n)
		}
	},
	"purged history stays fenced": func(r room) {
		r.append("a", 1, 1)
		r.append("c", 3, 3)
		r.append("d", 1000, 1000)
		for _, through := range []int64{500, 500, 1, 0, -1} {
			must(r, r.log().Purge(r.Context(), r.Name(), through))
			r.reads(0, "purged 1000:d")
		}
		r.append("b", 1001, 2, 3, 501, 999, 1001)
		r.reads(1000, "1001:b")
		r.unread(0, 2)
		must(r, r.log().Purge(r.Context(), r.Name(), math.MaxInt64))
		if n := r.rows(); n != 1 {
			r.Errorf("%d rows", n)
		}
		r.reads(1001, "")
		r.append("e", 1002, 1001, 1002)
		r.reads(3, "purged 1002:e")
	},
	"other writes commit with the message or not at all": func(r room) {
		_, err := r.db.Exec("CREATE TABLE outbox (seq BIGINT)")
		must(r, err)
		for _, result := range []error{errors.New("refused"), nil, nil} {
			_, err := r.log(1).AppendWith(r.Context(), r.Name(), "a", []byte("a\x00\xff"), func(tx *sql.Tx, seq int64) error {
				_, err := tx.Exec(fmt.Sprintf("INSERT INTO outbox VALUES (%d)", seq))
				must(r, err)
				return result
			})
			var rows int
			must(r, r.db.QueryRow("SELECT COUNT(*) FROM outbox").Scan(&rows))
			if !errors.Is(err, result) || rows != r.rows() || (rows == 1) != (result == nil) {
				r.Fatalf("got %v and %d rows, want %v", err, rows, result)
			}
		}
		r.reads(0, "1:a")
	},
	"mistakes are errors": func(r room) {
		r.append("a", 1, 1)
		if _, err := r.log().Read(r.Context(), r.Name(), 2, 1); !errors.Is(err, msglog.ErrCursorAhead) {
			r.Errorf("a cursor beyond the end: got %v", err)
		}
		if _, err := r.log().Append(r.Context(), r.Name(), "b", nil); !errors.Is(err, client.ErrUnavailable) {
			r.Errorf("without seqsvr: got %v", err)
		}
		if _, err := r.log(1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1).Append(r.Context(), r.Name(), "b", nil); err == nil || !strings.Contains(err.Error(), "advance") {
			r.Errorf("a counter behind the table: got %v", err)
		}
		r.cfg.Table = "absent"
		if _, err := r.log(2).Append(r.Context(), r.Name(), "b", nil); err == nil || !strings.Contains(err.Error(), "absent") {
			r.Errorf("without a table: got %v", err)
		}
		r.cfg.Table = "a; DROP TABLE messages"
		if _, err := msglog.New(r.db, r.cfg); err == nil {
			r.Error("SQL was accepted as a table name")
		}
	},
}

func TestMessageLogBehavesTheSameOnEveryDatabase(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, d database) {
		r := room{t, d.open(t), msglog.Config{Dialect: d.Dialect, Grace: 20 * time.Millisecond}}
		for range 2 {
			_, err := r.db.Exec(r.log().Schema())
			must(t, err)
		}
		for name, test := range cases {
			t.Run(name, func(t *testing.T) { test(room{t, r.db, r.cfg}) })
		}
	})
}
