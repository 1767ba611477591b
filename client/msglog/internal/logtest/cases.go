package logtest

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/client/msglog"
)

// script is an Allocator that returns the given numbers in order, and ignores request IDs.
type script []int64

func (s *script) AllocMany(ctx context.Context, requests []client.Request) ([]client.Result, error) {
	return allocFunc(func(context.Context, client.Request) (client.Result, error) {
		if len(*s) == 0 {
			return client.Result{}, client.ErrUnavailable
		}
		n := (*s)[0]
		*s = (*s)[1:]
		return client.Result{First: n}, nil
	}).AllocMany(ctx, requests)
}

type room struct {
	*testing.T
	db  *sql.DB
	cfg msglog.Config
}

// Name returns the name of the test's conversation. The test's own name can be too long for a key.
func (r room) Name() string { return fmt.Sprintf("room%x", crc32.ChecksumIEEE([]byte(r.T.Name()))) }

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

func labels(page msglog.Page) string {
	var all []string
	for _, m := range page.Messages {
		all = append(all, fmt.Sprint(m.Seq, ":", m.ID))
	}
	return strings.Join(all, " ")
}

// pages checks the history that a reader gets by paging backwards from the end.
func (r room) pages(want string) {
	r.Helper()
	for _, limit := range []int{2, 1, msglog.MaxLimit} {
		page, err := r.log().Tail(r.Context(), r.Name(), limit)
		got := labels(page)
		for err == nil && len(page.Messages) > 0 && !page.Purged {
			if len(page.Messages) > limit {
				r.Errorf("a page of %d, with limit %d", len(page.Messages), limit)
			}
			page, err = r.log().Before(r.Context(), r.Name(), page.Messages[0].Seq, limit)
			got = strings.TrimSpace(labels(page) + " " + got)
		}
		if page.Purged {
			got = strings.TrimSpace("purged " + got)
		}
		if err != nil || got != want {
			r.Fatalf("backwards with limit %d: got %q, %v; want %q", limit, got, err, want)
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
	for _, limit := range []int{1, 2, 100} {
		got, err := r.log().UnreadUpTo(r.Context(), read, limit)
		if err != nil || len(got) != len(read) || got[r.Name()] != min(want, int64(limit)) {
			r.Fatalf("unread after %d, up to %d: got %d, %v; want %d", after, limit, got[r.Name()], err, want)
		}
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
	"a follower waits for the reported number": func(r room) {
		r.cfg.Grace = time.Hour
		ctx, cancel := context.WithTimeout(r.Context(), 50*time.Millisecond)
		defer cancel()
		if page, err := r.log().Follow(ctx, r.Name(), 0, 1, 10); err == nil {
			r.Fatalf("followed past an absent number: %+v", page)
		}
		r.append("a", 1, 1)
		if page, err := r.log().Follow(r.Context(), r.Name(), 0, 9999, 10); err != nil || labels(page) != "1:a" {
			r.Fatalf("got %+v, %v", page, err)
		}
	},
	"a follower reaches an abandoned number and the end of a gap": func(r room) {
		cursor := int64(0)
		for _, issued := range []int64{1, 5, 10000} {
			page, err := r.log().Follow(r.Context(), r.Name(), cursor, issued, 10)
			if err != nil || page.Cursor != issued {
				r.Fatalf("following to %d: got %+v, %v", issued, page, err)
			}
			r.append(fmt.Sprint("late", issued), issued+1, cursor+1, max(issued-1, 1), issued, issued+1)
			cursor = issued + 1
		}
		r.reads(0, "2:late1 6:late5 10001:late10000")
	},
	"a clock that is ahead only delays": func(r room) {
		r.append("b", 2, 2)
		Exec(r, r.db, "UPDATE messages SET created_ms = 2 * created_ms WHERE conversation = '"+r.Name()+"'")
		r.reads(0, "2:b")
	},
	"a retry with a forgotten request ID is one message": func(r room) {
		r.append("a", 1, 1)
		for _, n := range []int64{1, 2, 5000} {
			if got, err := r.log(n).Append(r.Context(), r.Name(), "a", []byte("a\x00\xff")); err != nil || got != (msglog.Receipt{Seq: 1, Duplicate: true}) {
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
		Exec(r, r.db, "CREATE TABLE outbox (seq BIGINT)")
		for _, result := range []error{errors.New("refused"), nil, nil} {
			_, err := r.log(1, 2).AppendWith(r.Context(), r.Name(), "a", []byte("a\x00\xff"), func(tx *sql.Tx, seq int64) error {
				_, err := tx.Exec(fmt.Sprintf("INSERT INTO outbox VALUES (%d)", seq))
				must(r, err)
				return result
			})
			var rows int
			must(r, r.db.QueryRow("SELECT COUNT(*) FROM outbox").Scan(&rows))
			if !errors.Is(err, result) || rows != r.rows()-1 || (rows == 1) != (result == nil) {
				r.Fatalf("got %v and %d rows, want %v", err, rows, result)
			}
		}
		r.cfg.Grace = time.Hour // the refused append has voided number 1
		r.reads(0, "2:a")
	},
	"a cancelled append voids its number": func(r room) {
		r.cfg.Grace = time.Hour
		ctx, cancel := context.WithCancel(r.Context())
		defer cancel()
		_, err := r.log(1).AppendWith(ctx, r.Name(), "a", nil, func(*sql.Tx, int64) error {
			cancel()
			return nil
		})
		if !errors.Is(err, context.Canceled) {
			r.Fatalf("got %v", err)
		}
		r.append("b", 2, 2)
		r.reads(0, "2:b")
	},
	"a duplicate voids its spare number, but not inside a long gap": func(r room) {
		r.append("a", 1, 1)
		r.append("a", 1, 2)
		if n := r.rows(); n != 2 {
			r.Fatalf("%d rows", n)
		}
		r.append("a", 1, 500)
		r.append("b", 1000, 1000)
		r.append("a", 1, 700)
		r.append("c", 1001, 501, 701, 1001)
		r.reads(0, "1:a 1000:b 1001:c")
	},
	"a repeated ID with another body is reported": func(r room) {
		r.append("a", 1, 1)
		for body, conflict := range map[string]bool{"a\x00\xff": false, "A\x00\xff": true, "a\x00\xfe": true, "a\x00\xff ": true, "a": true, "": true} {
			got, err := r.log(1).Append(r.Context(), r.Name(), "a", []byte(body))
			want := msglog.Receipt{Seq: 1, Duplicate: true}
			if conflict {
				want.Err = msglog.ErrConflict
			}
			if !errors.Is(err, want.Err) || got != want {
				r.Errorf("body %q: got %+v, %v", body, got, err)
			}
		}
		r.reads(0, "1:a")
	},
	"bad IDs and names take no number": func(r room) {
		bad := [][2]string{{r.Name(), ""}, {r.Name(), strings.Repeat("x", 256)}, {r.Name(), strings.Repeat("0", 32)}, {"", "a"}, {strings.Repeat("x", 256), "a"}}
		if r.cfg.Dialect == msglog.PostgreSQL {
			bad = append(bad, [2]string{r.Name(), "a\x00"}, [2]string{r.Name(), "\xff"}, [2]string{"a\x00", "a"})
		} else {
			r.append("\x00\xff", 1, 1)
			r.append("\x00", 2, 2)
			r.pages("1:\x00\xff 2:\x00")
			latest, err := r.log().Latest(r.Context(), []string{r.Name()})
			if err != nil || latest[r.Name()].Seq != 2 {
				r.Errorf("got %+v, %v", latest, err)
			}
		}
		// This log has no numbers, so an allocation would fail with another error.
		log := r.log()
		for _, b := range bad {
			_, one := log.Append(r.Context(), b[0], b[1], nil)
			_, many := log.AppendMany(r.Context(), []string{"good", b[0]}, b[1], nil)
			if !errors.Is(one, client.ErrInvalidArgument) || !errors.Is(many, client.ErrInvalidArgument) {
				r.Errorf("%q: got %v and %v", b, one, many)
			}
		}
		for _, name := range []string{"good", "\xff", strings.Repeat("x", 129)} {
			if _, err := log.AppendMany(r.Context(), []string{"good", name}, "a", nil); !errors.Is(err, client.ErrInvalidArgument) {
				r.Errorf("fan-out to %q: got %v", name, err)
			}
		}
		_, negative := log.Read(r.Context(), "good", -1, 1)
		_, tooMany := log.Tail(r.Context(), "good", msglog.MaxLimit+1)
		_, noMessage := log.Before(r.Context(), "good", 0, 1)
		for _, err := range []error{negative, tooMany, noMessage} {
			if !errors.Is(err, client.ErrInvalidArgument) {
				r.Errorf("a bad read: got %v", err)
			}
		}
		_, err := log.Unread(r.Context(), map[string]int64{"a\x00": 0})
		must(r, err)
	},
	"the end of a conversation is fenced": func(r room) {
		r.pages("")
		r.append("a", 1, 1)
		r.append("c", 3, 3)
		r.append("e", 5, 5)
		page, err := r.log().Tail(r.Context(), r.Name(), 2)
		if err != nil || labels(page) != "3:c 5:e" || page.Cursor != 5 {
			r.Fatalf("got %+v, %v", page, err)
		}
		r.append("d", 6, 4, 6)
		r.append("b", 2, 2) // no reader has passed this number yet
		r.reads(page.Cursor, "6:d")
		r.append("g", 8, 8)
		r.pages("1:a 2:b 3:c 5:e 6:d 8:g")
		r.append("f", 9, 7, 9)
		if _, err := r.log().Before(r.Context(), r.Name(), 11, 1); !errors.Is(err, msglog.ErrCursorAhead) {
			r.Errorf("before a number beyond the end: got %v", err)
		}
	},
	"the end waits only for numbers in its page": func(r room) {
		r.cfg.Grace = time.Hour
		r.append("b", 2, 2)
		r.append("c", 3, 3)
		r.append("e", 5, 5)
		ctx, cancel := context.WithTimeout(r.Context(), 100*time.Millisecond)
		defer cancel()
		if page, err := r.log().Tail(ctx, r.Name(), 2); err == nil {
			r.Fatalf("passed an absent number: %+v", page)
		}
		page, err := r.log().Before(r.Context(), r.Name(), 4, 2)
		if err != nil || labels(page) != "2:b 3:c" {
			r.Fatalf("got %+v, %v", page, err)
		}
	},
	"rows of release 0.4.0 are read in both directions": func(r room) {
		rows := []string{"0, 4, 1, NULL", "5, 5, 1, 'a'", "37, 999, 1, NULL", "1000, 1000, 1, 'b'", "1001, 1001, 1, NULL"}
		for seq := 6; seq < 37; seq++ {
			rows = append(rows, fmt.Sprintf("%d, %[1]d, 1, NULL", seq))
		}
		for _, row := range rows {
			Exec(r, r.db, "INSERT INTO messages (conversation, seq, last_seq, created_ms, message_id) VALUES ('"+r.Name()+"', "+row+")")
		}
		r.pages("purged 5:a 1000:b")
		r.append("c", 1002, 4, 38, 1001, 1002)
		r.reads(1000, "1002:c")
		must(r, r.log().Purge(r.Context(), r.Name(), 1002))
		r.pages("purged")
	},
	"the latest message skips placeholders": func(r room) {
		start := time.Now().Truncate(time.Millisecond)
		r.append("a", 1, 1)
		r.append("b", 3, 3)
		r.append("b", 3, 4)
		names := append([]string{"a\x00", strings.ToUpper(r.Name())}, numbered("empty", 250)...)
		latest, err := r.log().Latest(r.Context(), append(names, r.Name()))
		m := latest[r.Name()]
		if err != nil || len(latest) != 1 || m.Seq != 3 || m.ID != "b" || string(m.Body) != "b\x00\xff" || m.Time.Before(start) {
			r.Fatalf("got %+v, %v", latest, err)
		}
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
		if _, err := msglog.New(r.db, msglog.Config{Dialect: r.cfg.Dialect, Numbers: &script{}, Table: "messages"}); err == nil || !strings.Contains(err.Error(), "Config.Space") {
			r.Errorf("without a space: got %v", err)
		}
		reader, err := msglog.New(r.db, msglog.Config{Dialect: r.cfg.Dialect, Table: "messages"})
		must(r, err)
		if _, err := reader.NewGateway(r.Context(), nil, nil); err == nil || !strings.Contains(err.Error(), "Config.Space") {
			r.Errorf("a gateway without a space: got %v", err)
		}
		r.cfg.Table = "a; DROP TABLE messages"
		if _, err := msglog.New(r.db, r.cfg); err == nil {
			r.Error("SQL was accepted as a table name")
		}
	},
}
