package msglog

import (
	"database/sql"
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
