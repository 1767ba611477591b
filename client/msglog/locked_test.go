package msglog

import (
	"database/sql"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func TestLockedDeliveryKeepsItsSlotUnlessItsNumberIsReplayed(t *testing.T) {
	db := sql.OpenDB(nil)
	db.Close() // Every attempt then fails before it connects.
	for _, c := range []struct {
		dialect                  Dialect
		locked, replayed, leaves bool
	}{
		{dialect: PostgreSQL, locked: true},
		{dialect: PostgreSQL, locked: true, replayed: true, leaves: true},
		{dialect: PostgreSQL, replayed: true},
		{dialect: SQLite, locked: true, replayed: true},
	} {
		log, err := New(db, Config{Dialect: c.dialect, Grace: time.Hour})
		testenv.Must(t, err)
		left := false
		d := delivery{Log: log, leaveConversation: func() { left = true }}
		err = d.writeInTurn(t.Context(), []*run{{replayed: c.replayed}}, c.locked)
		if err == nil || left != c.leaves {
			t.Errorf("%+v: it has left its slot: %v, with the error %v", c, left, err)
		}
	}
}
