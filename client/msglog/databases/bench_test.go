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
	"github.com/seqsvr/seqsvr/client/msglog"
)

// BenchmarkAppend compares Log.Append with numbering messages by a counter row in PostgreSQL. Both
// use the same server, which syncs every commit.
func BenchmarkAppend(b *testing.B) {
	const writers = 16
	db, seqsvr := startPostgreSQL(b).open(b), startSeqsvr(b, 3, 2)
	addSpace(b, seqsvr, "exact:name", "--exact")
	numbers, err := client.Dial(b.Context(), seqsvr.Addrs())
	must(b, err)
	defer numbers.Close()
	_, err = db.Exec("CREATE TABLE counters (conversation TEXT PRIMARY KEY, seq BIGINT NOT NULL)")
	must(b, err)
	body := []byte(strings.Repeat("x", 200))
	logIn := func(space string) func(context.Context, string, string) error {
		messages, err := msglog.New(db, msglog.Config{Dialect: msglog.PostgreSQL, Numbers: numbers, Space: space})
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
		{"msglog", logIn("conv")},
		{"msglog-exact", logIn("exact")},
	}
	for _, rooms := range []int64{1, 10_000} {
		for _, system := range systems {
			b.Run(fmt.Sprintf("rooms=%d/%s", rooms, system.name), func(b *testing.B) {
				prefix, latencies := rand.Text(), make([]time.Duration, b.N)
				var next atomic.Int64
				var running sync.WaitGroup
				for range writers {
					running.Go(func() {
						for i := next.Add(1) - 1; i < int64(b.N); i = next.Add(1) - 1 {
							start := time.Now()
							if err := system.append(b.Context(), fmt.Sprint(prefix, i%rooms), rand.Text()); err != nil {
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

// appendWithCounterRow is the benchmark's baseline. It increments a counter row and inserts the
// message in one statement.
func appendWithCounterRow(ctx context.Context, db *sql.DB, room, id string, body []byte) error {
	_, err := db.ExecContext(ctx, `WITH counter AS (
		INSERT INTO counters VALUES ($1, 1) ON CONFLICT (conversation) DO UPDATE SET seq = counters.seq + 1 RETURNING seq)
		INSERT INTO messages SELECT $1, seq, seq, $2, $3, $4 FROM counter`, room, time.Now().UnixMilli(), id, body)
	return err
}
