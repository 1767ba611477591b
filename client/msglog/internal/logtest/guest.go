package logtest

import (
	"context"
	"database/sql"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/client/msglog"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// Each list length is used for a fan-out, its duplicate, the summaries, and a run of voids.
func (d Database) statementTexts(t *testing.T) {
	const longest = 32
	// The padded lists have 6 lengths here, in 7 statements.
	textsMax := map[msglog.Dialect]int{msglog.PostgreSQL: 16, msglog.MySQL: 48, msglog.SQLite: 48}[d.Dialect]
	db, counted := d.openCounted(t)
	ctx, numbers := t.Context(), newNumbers(t)
	log := d.newLog(t, db, numbers, time.Millisecond)
	_, err := log.Read(ctx, "gappy", 0, 1)
	must(t, err)
	counted.texts.Clear() // The table's checks run only once.
	var rooms []string
	read := map[string]int64{}
	for n := 1; n <= longest; n++ {
		// The names have the characters that are special in an array.
		room := fmt.Sprintf(`{"a\", NULL} '%d?`, n)
		rooms, read[room] = append(rooms, room), 0
		for range 2 {
			_, err := log.AppendMany(ctx, rooms, fmt.Sprint(n), nil)
			must(t, err)
		}
		unread, err := log.Unread(ctx, read)
		must(t, err)
		latest, err := log.Latest(ctx, rooms)
		must(t, err)
		for i, room := range rooms {
			if unread[room] != int64(n-i) || latest[room].ID != fmt.Sprint(n) || len(latest) != n {
				t.Fatalf("room %d of %d has %d unread messages, and the latest is %+v", i+1, n, unread[room], latest[room])
			}
		}

		gappy := fmt.Sprint("gappy", n)
		_, err = numbers.AllocN(ctx, client.Name("conv", gappy), int64(n))
		must(t, err)
		_, err = log.Append(ctx, gappy, "a", nil)
		must(t, err)
		if page, err := log.Read(ctx, gappy, 0, 1); err != nil || labels(page) != fmt.Sprint(n+1, ":a") {
			t.Fatalf("after %d absent numbers: got %q, %v", n, labels(page), err)
		}
	}
	texts := 0
	for range counted.texts.Range {
		texts++
	}
	if texts > textsMax {
		t.Errorf("lists of %d lengths took %d statement texts, want at most %d", longest, texts, textsMax)
	}
}

// A transaction hangs with number 1 of many inboxes, each of which has a later message and a reader.
func (d Database) blockedInboxes(t *testing.T) {
	const inboxes = 10 * pool
	ctx, cancel := context.WithTimeout(t.Context(), Timeout)
	var readers sync.WaitGroup
	defer readers.Wait()
	defer cancel()
	db, counted := d.openCounted(t)
	db.SetMaxOpenConns(pool)
	log := d.newLog(t, db, nil, time.Millisecond)

	insert := func(seq int) *sql.Tx {
		tx, err := d.Open(t).BeginTx(ctx, nil)
		must(t, err)
		for i := range inboxes {
			_, err := tx.Exec(fmt.Sprintf("INSERT INTO messages (conversation, seq, last_seq, created_ms, message_id) VALUES ('blocked%d', %d, %[2]d, 0, '%[2]d')", i, seq))
			must(t, err)
		}
		return tx
	}
	must(t, insert(2).Commit())
	hung := insert(1)
	for i := range inboxes {
		readers.Go(func() {
			if page, err := log.Read(ctx, fmt.Sprint("blocked", i), 0, 10); err != nil || labels(page) != "1:1 2:2" {
				t.Errorf("inbox %d: got %q, %v", i, labels(page), err)
			}
		})
	}
	testenv.Eventually(t, Timeout, "the readers have tried to void", func() bool { return counted.transactions.begun() >= inboxes })
	must(t, hung.Commit())
	readers.Wait()
	if most := counted.transactions.peak(); most > pool/4 {
		t.Errorf("void attempts held %d of %d connections", most, pool)
	}
}
