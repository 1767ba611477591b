package logtest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/client/msglog"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// This file tests the order that AppendBatch promises.

func (r room) entries(ids string) (entries []msglog.Entry) {
	for _, id := range strings.Fields(ids) {
		entries = append(entries, msglog.Entry{Conversation: r.Name(), ID: id, Body: []byte(id + "\x00\xff")})
	}
	return entries
}

// batch appends messages, and checks their numbers. A duplicate's number has a star. Each of the given numbers begins a range.
func (r room) batch(ids, want string, firsts ...int64) {
	r.Helper()
	receipts, err := r.log(firsts...).AppendBatch(r.Context(), r.entries(ids))
	var got []string
	for _, receipt := range receipts {
		got = append(got, fmt.Sprint(receipt.Seq)+map[bool]string{true: "*"}[receipt.Duplicate])
	}
	if err != nil || strings.Join(got, " ") != want {
		r.Fatalf("%s: got %q, %v; want %q", ids, got, err, want)
	}
}

// history inserts messages that were copied from another table.
func (r room) history(numbers ...int64) {
	for _, n := range numbers {
		Exec(r, r.db, fmt.Sprintf("INSERT INTO messages (conversation, seq, last_seq, created_ms, message_id) VALUES ('%s', %d, %[2]d, %d, 'old%[2]d')",
			r.Name(), n, time.Now().Add(-2*time.Minute).UnixMilli()))
	}
}

var orderCases = map[string]func(room){
	"a batch takes one range": func(r room) {
		r.batch("", "")
		r.batch("a b c", "1 2 3", 1)
		r.batch("a b c", "1* 2* 3*", 4)
		r.cfg.Grace = time.Hour // The unused range has its voids.
		r.batch("d", "7", 7)
		r.reads(0, "1:a 2:b 3:c 7:d")
	},
	"a range does not use a message ID": func(r room) {
		r.cfg.Numbers = newNumbers(r.T)
		lost := allocFunc(func(ctx context.Context, request client.Request) (client.Result, error) {
			_, err := r.cfg.Numbers.AllocMany(ctx, []client.Request{request})
			must(r, err)
			return client.Result{}, client.ErrExhausted
		})
		log, err := msglog.New(r.db, r.cfg)
		must(r, err)
		crashing, err := msglog.New(r.db, msglog.Config{Dialect: r.cfg.Dialect, Space: "conv", Table: "messages", Numbers: lost})
		must(r, err)
		if _, err := crashing.AppendBatch(r.Context(), r.entries("b c")); err == nil {
			r.Fatal("the first call has succeeded")
		}
		for _, ids := range []string{"a", "b c"} {
			_, err := log.AppendBatch(r.Context(), r.entries(ids))
			must(r, err)
		}
		r.reads(0, "3:a 4:b 5:c")
	},
	"a taken number renumbers its whole run": func(r room) {
		r.append("x", 2, 2)
		r.batch("a b c", "4 5 6", 1, 4)
		r.reads(0, "2:x 4:a 5:b 6:c")
	},
	"the number of a duplicate becomes a void": func(r room) {
		r.cfg.Grace = time.Hour
		r.batch("a", "1", 1)
		r.batch("a b c", "1* 3 4", 2)
		r.reads(0, "1:a 3:b 4:c")
	},
	"no message overtakes an earlier duplicate": func(r room) {
		r.batch("a", "5", 5)
		r.batch("a b", "5* 6", 1, 3, 6)
		r.reads(0, "5:a 6:b")
	},
	"an ID occurs twice in a batch": func(r room) {
		r.batch("a b a c", "1 2 1* 3", 1)
		entries := r.entries("d d e")
		entries[1].Body = []byte("other")
		got, err := r.log(4).AppendBatch(r.Context(), entries)
		if !errors.Is(err, msglog.ErrConflict) || !slices.Equal(got, []msglog.Receipt{{Seq: 4}, {Seq: 4, Duplicate: true, Err: msglog.ErrConflict}, {Seq: 5}}) {
			r.Errorf("got %+v, %v", got, err)
		}
	},
	"a long batch stops at its first failed run": func(r room) {
		var ids []string
		for i := range 1100 {
			ids = append(ids, fmt.Sprint(i))
		}
		entries, calls := r.entries(strings.Join(ids, " ")), 0
		r.cfg.Numbers = allocFunc(func(context.Context, client.Request) (client.Result, error) {
			if calls++; calls == 2 {
				return client.Result{}, client.ErrExhausted
			}
			return client.Result{First: int64(1 + 500*(calls-1))}, nil
		})
		log, err := msglog.New(r.db, r.cfg)
		must(r, err)
		got, err := log.AppendBatch(r.Context(), entries)
		if !errors.Is(err, client.ErrExhausted) || got[499].Seq != 500 || r.rows() != 500 {
			r.Fatalf("got %+v and %d rows, %v", got[499], r.rows(), err)
		}
	},
	"large bodies take several runs": func(r room) {
		entries := r.entries("a b c d e f")
		for i := range entries {
			entries[i].Body = bytes.Repeat([]byte{byte(i)}, 3<<20)
		}
		got, err := r.log(1, 2, 3, 4, 5, 6).AppendBatch(r.Context(), entries)
		if err != nil || got[5].Seq != 6 {
			r.Fatalf("got %+v, %v", got, err)
		}
	},
	"a number inside old history is taken": func(r room) {
		r.history(1, 2, 6, 7)
		r.append("a", 8, 3, 5, 8)
		r.batch("b c", "9 10", 3, 9)
		if n := r.rows(); n != 7 {
			r.Errorf("%d rows, so a void lies inside the history", n)
		}
		r.append("e", 12, 12)
		r.append("d", 11, 11) // A recent row above it does not take a number.
	},
}

// Two consumers store one queue, each in groups of random sizes. Their calls are cancelled, and lose the replies to their commits.
func (d Database) overlappingConsumers(t *testing.T) {
	const rooms, messages = 3, 600
	b := d.startBatches(t)
	b.grace = 50 * time.Millisecond
	numbers := newNumbers(t)
	var queue []msglog.Entry
	want, random := map[string][]string{}, testenv.Rand(1, 0)
	for i := range messages {
		e := msglog.Entry{Conversation: b.room(random.IntN(rooms)), ID: fmt.Sprint(i)}
		queue, want[e.Conversation] = append(queue, e), append(want[e.Conversation], e.ID)
	}
	var running sync.WaitGroup
	defer running.Wait()
	for consumer := range uint64(2) {
		log, random := b.log(numbers), testenv.Rand(1, 1+consumer)
		running.Go(func() {
			for left := queue; len(left) > 0 && b.ctx.Err() == nil; {
				n, wait := min(1+random.IntN(1+random.IntN(200)), len(left)), Timeout
				switch random.IntN(4) {
				case 0:
					wait = time.Duration(random.IntN(10_000)) * time.Microsecond
				case 1:
					b.counted.losesReply.Store(true)
				}
				ctx, cancel := context.WithTimeout(b.ctx, wait)
				if _, err := log.AppendBatch(ctx, left[:n]); err == nil {
					left = left[n:]
				}
				cancel()
			}
		})
	}
	reader := d.newLog(t, d.Open(t), nil, b.grace)
	for room, ids := range want {
		running.Go(func() {
			var got []string
			for cursor := int64(0); len(got) < len(ids); notify.Pause(b.ctx, 5*time.Millisecond) {
				page, err := reader.Read(b.ctx, room, cursor, 100)
				if err != nil {
					t.Error(err)
					return
				}
				for _, m := range page.Messages {
					got = append(got, m.ID)
				}
				cursor = page.Cursor
			}
			if !slices.Equal(got, ids) {
				t.Errorf("%s has %v, want %v", room, got, ids)
			}
		})
	}
}

func (d Database) independentRuns(t *testing.T) {
	b := d.startBatches(t)
	b.censor()
	log := b.log(deadKey{newNumbers(t), client.In("conv", b.room("dead")), func(context.Context, int) {}})
	entries := slices.Concat(b.entries("rejected", "m", 3), b.entries("dead", "m", 3), b.entries("healthy", "m", 3))
	entries[1].ID = "rude"
	got, err := log.AppendBatch(b.ctx, entries)
	if err == nil || errors.Is(err, client.ErrInvalidArgument) || outcomes(got) != "1 rejected 3 open open open 1 2 3" {
		t.Errorf("got %s, %v", outcomes(got), err)
	}
	b.hasRows(b.room("rejected"), "1:m0= 2:void 3:m2=")
}

// A hung writer has locked the number of one conversation in the middle of a batch.
func (d Database) batchBesideLock(t *testing.T) {
	if d.Dialect == msglog.SQLite {
		return // A hung writer holds its only write lock.
	}
	b := d.startBatches(t)
	b.grace = time.Second
	log := b.log(newNumbers(t))
	hung, err := d.Open(t).BeginTx(b.ctx, nil)
	must(t, err)
	_, err = hung.Exec("INSERT INTO messages (conversation, seq, last_seq, created_ms) VALUES ('" + b.room("b") + "', 1, 1, 0)")
	must(t, err)
	batch := inBackground(func() error {
		_, err := log.AppendBatch(b.ctx, slices.Concat(b.entries("a", "m", 2), b.entries("b", "m", 2), b.entries("c", "m", 2)))
		return err
	})
	testenv.Eventually(t, Timeout/4, "the other conversations are stored", func() bool {
		latest, err := log.Latest(b.ctx, []string{b.room("a"), b.room("c")})
		return err == nil && len(latest) == 2
	})
	must(t, hung.Rollback())
	must(t, batch())
	for _, room := range []string{"a", "b", "c"} {
		b.hasRows(b.room(room), "1:m0= 2:m1=")
	}
}
