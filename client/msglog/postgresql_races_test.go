package msglog_test

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lib/pq"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/client/msglog"
	"github.com/seqsvr/seqsvr/client/msglog/internal/logtest"
)

// jumpyCounter abandons some numbers, and sometimes a long run of them.
type jumpyCounter struct{ calls, last atomic.Int64 }

func (c *jumpyCounter) AllocMany(_ context.Context, requests []client.Request) (results []client.Result, _ error) {
	for _, r := range requests {
		results = append(results, client.Result{First: c.next(r.N)})
	}
	return results, nil
}

// next returns the first of n numbers.
func (c *jumpyCounter) next(n int64) int64 {
	step := int64(1)
	switch calls := c.calls.Add(1); {
	case calls%23 == 0:
		step = 100
	case calls%5 == 0:
		step = 2
	}
	return c.last.Add(step+n-1) - n + 1
}

// With almost no grace, readers and writers of both kinds keep racing for the same numbers.
func (r sqlRoom) races() {
	const writers, each = 4, 50
	ctx, cancel := context.WithTimeout(r.Context(), logtest.Timeout)
	defer cancel()
	numbers := &jumpyCounter{}
	log := r.goLog(numbers)
	send := func(viaGo bool, id string) (outcome string, err error) {
		if viaGo {
			// An append gives up after 16 taken numbers, which is possible here.
			_, err := log.Append(ctx, r.Name(), id, nil)
			if err != nil && strings.Contains(err.Error(), "were all taken") {
				return "taken", nil
			}
			return "stored", err
		}
		number := numbers.next(1)
		for outcome = "wait"; outcome == "wait" && err == nil; {
			outcome, _, err = r.try(number, id, "")
		}
		return outcome, err
	}
	var running sync.WaitGroup
	for w := range writers {
		running.Go(func() {
			for i := 0; i < each && ctx.Err() == nil; {
				outcome, err := send(w == 0, fmt.Sprint(w, "/", i))
				if err != nil {
					r.Error(err)
					cancel()
				}
				if outcome != "taken" {
					i++
				}
			}
		})
	}
	seen := make([][]int64, 4)
	for reader := range seen {
		running.Go(func() {
			for p := (sqlPage{}); len(seen[reader]) < writers*each && ctx.Err() == nil; {
				var err error
				switch reader {
				case 0:
					var page msglog.Page
					page, err = log.Read(ctx, r.Name(), p.cursor, 7)
					p = sqlPage{cursor: page.Cursor}
					for _, m := range page.Messages {
						p.numbers = append(p.numbers, m.Seq)
					}
				case 1:
					p, err = r.page(fmt.Sprintf("follow($1, %d, %d, 0, 7)", p.cursor, numbers.last.Load()))
				default:
					p, err = r.page(fmt.Sprintf("read($1, %d, 7)", p.cursor))
				}
				if err != nil {
					r.Error(err)
					cancel()
				}
				seen[reader] = append(seen[reader], p.numbers...)
			}
		})
	}
	running.Wait()
	var stored []int64
	must(r, r.db.QueryRow("SELECT array_agg(seq ORDER BY seq) FROM messages WHERE conversation = $1 AND message_id IS NOT NULL", r.Name()).Scan(pq.Array(&stored)))
	for reader, got := range seen {
		if !slices.Equal(got, stored) || len(stored) != writers*each {
			r.Errorf("reader %d got %v of %v", reader, got, stored)
		}
	}
}

// In each of a few rooms, batches race with the functions of release 0.12.0, and with a reader that purges
// what it has read. The table cannot tell afterwards what was stored, so the readers are compared with the receipts.
func (r sqlRoom) racesWithBatches() {
	const rooms, writers, each = 3, 6, 30
	released, err := os.ReadFile("testdata/postgresql-0.12.0.sql")
	must(r, err)
	r = r.connect("search_path=mixed")
	r.exec("CREATE SCHEMA mixed;" + string(released))
	ctx, cancel := context.WithTimeout(r.Context(), logtest.Timeout)
	defer cancel()
	var mu sync.Mutex
	var acknowledged, read []string
	note := func(list *[]string, room string, seq int64, id string) {
		mu.Lock()
		defer mu.Unlock()
		*list = append(*list, fmt.Sprint(room, " ", seq, " ", id))
	}
	var running sync.WaitGroup
	run := func(work func() error) {
		running.Go(func() {
			if err := work(); err != nil {
				r.Error(err)
				cancel()
			}
		})
	}
	for i := range rooms {
		room, numbers := fmt.Sprint("room", i), &jumpyCounter{}
		// The grace period lets a batch repeat its transaction. The functions have none.
		log, err := msglog.New(r.db, msglog.Config{Dialect: msglog.PostgreSQL, Numbers: numbers, Space: "conv", Table: "messages", Grace: 40 * time.Millisecond, ShareTransactions: true})
		must(r, err)
		// send returns 0 if the message needs another number.
		send := func(viaGo bool, id string) (seq int64, err error) {
			if viaGo {
				receipt, err := log.Append(ctx, room, id, nil)
				if err != nil && strings.Contains(err.Error(), "were all taken") {
					return 0, nil
				}
				return receipt.Seq, err
			}
			number := numbers.next(1)
			for outcome := "wait"; outcome == "wait" && err == nil; {
				err = r.db.QueryRowContext(ctx, "SELECT outcome, coalesce(stored_seq, 0) FROM msglog_append($1, $2, $3, NULL)", room, number, id).Scan(&outcome, &seq)
			}
			return seq, err
		}
		for w := range writers {
			run(func() error {
				for n := 0; n < each; {
					id := fmt.Sprint(w, "/", n)
					seq, err := send(w > 0, id)
					if err != nil {
						return err
					}
					if seq != 0 {
						note(&acknowledged, room, seq, id)
						n++
					}
				}
				return nil
			})
		}
		run(func() error {
			for cursor, count := int64(0), 0; count < writers*each; {
				if _, err := r.db.ExecContext(ctx, "SELECT msglog_follow($1, $2, $3, 0)", room, cursor, numbers.last.Load()); err != nil {
					return err
				}
				page, err := log.Read(ctx, room, cursor, 7)
				if err != nil {
					return err
				}
				for _, m := range page.Messages {
					note(&read, room, m.Seq, m.ID)
				}
				cursor, count = page.Cursor, count+len(page.Messages)
				if err := log.Purge(ctx, room, cursor); err != nil {
					return err
				}
			}
			return nil
		})
	}
	running.Wait()
	slices.Sort(acknowledged)
	slices.Sort(read)
	if !slices.Equal(read, acknowledged) {
		r.Errorf("the readers got %q, but the writers' receipts are %q", read, acknowledged)
	}
}
