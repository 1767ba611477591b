package msglog

import (
	"database/sql"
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
