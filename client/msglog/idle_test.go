package msglog

import (
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func TestLimitsOfATransaction(t *testing.T) {
	for _, c := range []struct {
		dialect         Dialect
		expires         expiry
		lenient, strict bool
		roundTrip, idle time.Duration
	}{
		{dialect: PostgreSQL, expires: unlimited},
		{dialect: SQLite, expires: ifSlow},
		{dialect: PostgreSQL, expires: ifHung, idle: 3 * time.Second},
		{dialect: PostgreSQL, expires: ifHung, roundTrip: 2 * time.Second, idle: 6 * time.Second},
		{dialect: PostgreSQL, expires: ifSlow, roundTrip: 2 * time.Second, idle: time.Second, strict: true},
		{dialect: PostgreSQL, expires: ifSlow, roundTrip: 2 * time.Second, lenient: true, idle: 6 * time.Second},
	} {
		log, err := New(nil, Config{Dialect: c.dialect, Grace: 3 * time.Second})
		testenv.Must(t, err)
		log.lenient.Store(c.lenient)
		tx := &transaction{roundTrip: c.roundTrip}
		if log.limit(tx, c.expires); tx.idleMax != c.idle || tx.slowAt.IsZero() == c.strict {
			t.Errorf("%+v: got %+v", c, tx)
		}
	}
}

// MySQL's driver cannot tell a slow connection from the server's work on a check of many conversations.
func TestLongQueryGetsMoreThanTheStrictLimit(t *testing.T) {
	log, err := New(nil, Config{Dialect: MySQL})
	testenv.Must(t, err)
	tx, start := new(transaction), time.Now()
	log.limit(tx, ifSlow)
	ctx, cancel := log.queryContext(t.Context(), tx, 4000)
	defer cancel()
	if deadline, _ := ctx.Deadline(); deadline.Sub(start) < 4*time.Second {
		t.Errorf("the query gets %v", deadline.Sub(start))
	}
}
