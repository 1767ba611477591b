package databases

import (
	"context"
	"crypto/rand"
	"database/sql"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/client/clienttest"
	"github.com/seqsvr/seqsvr/client/msglog"
)

// BenchmarkAppend compares Log.Append with numbering messages by a counter row in PostgreSQL. Both
// use the same server, which syncs every commit, through a pool of 64 connections.
func BenchmarkAppend(b *testing.B) {
	db, seqsvr := startPostgreSQL(b).Open(b), startSeqsvr(b, 3, 2)
	db.SetMaxOpenConns(64)
	addSpace(b, seqsvr, "exact:name", "--exact")
	numbers, err := client.Dial(b.Context(), seqsvr.Addrs())
	must(b, err)
	defer numbers.Close()
	_, err = db.Exec("CREATE TABLE counters (conversation TEXT PRIMARY KEY, seq BIGINT NOT NULL)")
	must(b, err)
	body := []byte(strings.Repeat("x", 200))
	logIn := func(space string, share bool) func(context.Context, string, string) error {
		messages, err := msglog.New(db, msglog.Config{Dialect: msglog.PostgreSQL, Numbers: numbers, Space: space, Table: "messages", ShareTransactions: share})
		must(b, err)
		_, err = db.Exec(messages.Schema())
		must(b, err)
		return func(ctx context.Context, room, id string) error {
			_, err := messages.Append(ctx, room, id, body)
			return err
		}
	}
	systems := []struct {
		name   string
		append func(ctx context.Context, room, id string) error
	}{
		{"counter-row", func(ctx context.Context, room, id string) error { return appendWithCounterRow(ctx, db, room, id, body) }},
		{"msglog", logIn("conv", false)},
		{"msglog-exact", logIn("exact", false)},
		{"msglog-exact-sharing", logIn("exact", true)},
	}
	for _, load := range []struct {
		writers, rooms int64
		// duplicates makes every hundredth message repeat the ID of a stored one, which seqsvr does not remember.
		duplicates bool
	}{{1, 1, false}, {16, 1, false}, {512, 1, false}, {16, 10_000, false}, {512, 10_000, false}, {512, 10_000, true}} {
		writers, rooms := load.writers, load.rooms
		for _, system := range systems {
			if load.duplicates && system.name == "counter-row" {
				continue // It reports a duplicate as an error.
			}
			b.Run(fmt.Sprintf("rooms=%d/writers=%d/duplicates=%v/%s", rooms, writers, load.duplicates, system.name), func(b *testing.B) {
				prefix, latencies := rand.Text(), make([]time.Duration, b.N)
				if load.duplicates {
					_, err := db.Exec(`INSERT INTO messages SELECT $1 || 'old' || i, 1, 1, 0, 'old', $2 FROM generate_series(0, $3::int, 100) i`, prefix, body, b.N)
					must(b, err)
					b.ResetTimer()
				}
				var next atomic.Int64
				var running sync.WaitGroup
				for range writers {
					running.Go(func() {
						for i := next.Add(1) - 1; i < int64(b.N); i = next.Add(1) - 1 {
							start, room, id := time.Now(), fmt.Sprint(prefix, i%rooms), rand.Text()
							if load.duplicates && i%100 == 0 {
								room, id = fmt.Sprint(prefix, "old", i), "old"
							}
							if err := system.append(b.Context(), room, id); err != nil {
								b.Error(err)
								return
							}
							latencies[i] = time.Since(start)
						}
					})
				}
				running.Wait()
				b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "messages/s")
				slices.Sort(latencies)
				b.ReportMetric(latencies[b.N*99/100].Seconds()*1000, "p99-ms")
			})
		}
	}
}

// BenchmarkLongHistory shows that no call scans a conversation of 100,000 messages.
func BenchmarkLongHistory(b *testing.B) {
	const history = 100_000
	for name, start := range starters {
		b.Run(name, func(b *testing.B) {
			ctx, d, numbers := b.Context(), start(b), clienttest.Start(b, 1).Client(b)
			db := d.Open(b)
			messages, err := msglog.New(db, msglog.Config{Dialect: d.Dialect, Numbers: numbers, Space: "conv", Table: "messages"})
			must(b, err)
			_, err = db.Exec(messages.Schema())
			must(b, err)
			for from := 1; from <= history; from += 1000 {
				var rows []string
				for seq := from; seq < from+1000; seq++ {
					rows = append(rows, fmt.Sprintf("('room', %d, %[1]d, 0, 'm%[1]d')", seq))
				}
				_, err = db.Exec("INSERT INTO messages (conversation, seq, last_seq, created_ms, message_id) VALUES " + strings.Join(rows, ", "))
				must(b, err)
			}
			_, err = numbers.Advance(ctx, client.Name("conv", "room"), history)
			must(b, err)
			inboxes := []string{"room"}
			for i := range 499 {
				inboxes = append(inboxes, fmt.Sprint("inbox", i))
			}
			measure := func(name string, call func() (any, error)) {
				b.Run(name, func(b *testing.B) {
					for b.Loop() {
						_, err := call()
						must(b, err)
					}
				})
			}
			measure("Tail", func() (any, error) { return messages.Tail(ctx, "room", 50) })
			measure("Before", func() (any, error) { return messages.Before(ctx, "room", history/2, 50) })
			measure("Latest", func() (any, error) { return messages.Latest(ctx, inboxes[:1]) })
			measure("Append", func() (any, error) { return messages.Append(ctx, "room", rand.Text(), nil) })
			measure("AppendMany", func() (any, error) { return messages.AppendMany(ctx, inboxes, rand.Text(), nil) })
		})
	}
}

// appendWithCounterRow is the benchmark's baseline. It increments a counter row and inserts the
// message in one statement.
func appendWithCounterRow(ctx context.Context, db *sql.DB, room, id string, body []byte) error {
	_, err := db.ExecContext(ctx, `WITH counter AS (
		INSERT INTO counters VALUES ($1, 1) ON CONFLICT (conversation) DO UPDATE SET seq = counters.seq + 1 RETURNING seq)
		INSERT INTO messages SELECT $1, seq, seq, $2, $3, $4 FROM counter`, room, time.Now().UnixMilli(), id, body)
	return err
}
