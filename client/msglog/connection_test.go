package msglog

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"io"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func TestOnlyConnectionOfAPoolIsReplacedAfterTheGracePeriod(t *testing.T) {
	db := sql.OpenDB(nil) // It never connects.
	defer db.Close()
	log, err := New(db, Config{Dialect: PostgreSQL})
	testenv.Must(t, err)
	for pool, want := range []time.Duration{3 * time.Second, time.Second, 3 * time.Second} {
		db.SetMaxOpenConns(pool)
		if got := log.silentAfter(); got != want {
			t.Errorf("with a limit of %d, a connection counts as silent after %v, want %v", pool, got, want)
		}
	}
}

// unused is a connection that runs no statement, and its own connector.
type unused struct{ driver.Conn }

func (u unused) Connect(context.Context) (driver.Conn, error) { return u, nil }
func (unused) Driver() driver.Driver                          { return nil }
func (unused) Prepare(string) (driver.Stmt, error)            { return nil, io.EOF }
func (unused) Close() error                                   { return nil }

func TestLateAnswerWithoutAnErrorClosesTheConnection(t *testing.T) {
	db := sql.OpenDB(unused{})
	defer db.Close()
	conn, err := db.Conn(t.Context())
	testenv.Must(t, err)
	kept := (&transaction{conn: conn}).keepIf(time.Millisecond, func(ctx context.Context) error {
		<-ctx.Done()
		return nil
	})
	if open := db.Stats().OpenConnections; kept || open != 0 {
		t.Errorf("kept is %v, and %d connections are open", kept, open)
	}
}

func TestOnlyAQuickTransactionWithoutABacklogAllowsAnotherRenewal(t *testing.T) {
	const slow = 5 * time.Minute // That is too quick for a ping.
	for _, c := range []struct {
		took            time.Duration
		backlog, allows bool
	}{{0, false, true}, {0, true, false}, {slow, false, false}, {slow, true, false}} {
		log, err := New(nil, Config{Dialect: PostgreSQL, Grace: time.Hour})
		testenv.Must(t, err)
		log.pace.renewed.note()
		if c.backlog {
			log.pace.backlog.note()
		}
		nothing := func() {}
		log.releaseUnlessSlow(&transaction{began: time.Now().Add(-c.took), abort: nothing, leave: nothing, watch: watch{stop: nothing}})
		if got := log.pace.renewed.claim(); got != c.allows {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
