package msglog

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func TestLockedDeliveryKeepsItsSlotOnlyWhileItsNumbersAreNew(t *testing.T) {
	db := sql.OpenDB(nil)
	db.Close() // Every attempt then fails before it connects.
	for _, c := range []struct {
		dialect                  Dialect
		age                      time.Duration
		more                     int64 // numbers after the first
		locked, replayed, leaves bool
	}{
		{dialect: PostgreSQL, locked: true},
		{dialect: PostgreSQL, locked: true, replayed: true, leaves: true},
		{dialect: PostgreSQL, locked: true, age: time.Hour, leaves: true},
		{dialect: PostgreSQL, locked: true, age: time.Hour, more: 1},
		{dialect: PostgreSQL, replayed: true, age: time.Hour},
		{dialect: SQLite, locked: true, replayed: true, age: time.Hour},
	} {
		log, err := New(db, Config{Dialect: c.dialect, Grace: time.Hour})
		testenv.Must(t, err)
		left := false
		d := delivery{Log: log, leaveConversation: func() { left = true }}
		err = d.writeInTurn(t.Context(), []*run{{ticket: ticket{span: span{last: c.more}}, replayed: c.replayed, since: time.Now().Add(-c.age)}}, c.locked)
		if err == nil || left != c.leaves {
			t.Errorf("%+v: it has left its slot: %v, with the error %v", c, left, err)
		}
	}
}

// refusing counts the attempts to connect.
type refusing struct {
	driver.Connector
	attempts atomic.Int64
}

func (r *refusing) Connect(context.Context) (driver.Conn, error) {
	r.attempts.Add(1)
	return nil, errors.New("refused")
}

func TestDeliveryTriesToStepAsideOnlyIfThatHelps(t *testing.T) {
	for _, c := range []struct {
		age          time.Duration
		numbers      int64
		ranges       int
		known, tries bool
	}{
		{numbers: 2, ranges: 1},
		{numbers: 2, ranges: 2, age: time.Hour, tries: true},
		{numbers: 1, ranges: 1, age: time.Hour},
		{numbers: 2, ranges: 1, known: true, tries: true},
		{numbers: 2, ranges: 2, known: true},
	} {
		server := new(refusing)
		db := sql.OpenDB(server)
		log, err := New(db, Config{Dialect: PostgreSQL, Grace: time.Hour})
		testenv.Must(t, err)
		if c.known {
			_, leave, err := enter(t.Context(), log.lastingLock(""), 1)
			testenv.Must(t, err)
			t.Cleanup(leave)
		}
		r := &run{ranges: c.ranges, since: time.Now().Add(-c.age)}
		r.seq, r.last = 1, c.numbers
		done := (&delivery{Log: log}).stepAside(t.Context(), []*run{r}, errors.New("lock timeout"), new(attempts))
		if n := server.attempts.Load(); done || (n > 0) != c.tries {
			t.Errorf("%+v: got %v after %d attempts to connect", c, done, n)
		}
		db.Close()
	}
}
