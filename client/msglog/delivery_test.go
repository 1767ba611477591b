package msglog

import (
	"context"
	"database/sql"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/testkit/servers"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// slowWriter delivers one message. It stalls by making the run's range older.
type slowWriter struct {
	*delivery
	run    *run
	issued int64
	// stallsWith is the number whose allocation stalls.
	stallsWith int64
}

func (w *slowWriter) stall() { w.run.requested = w.run.requested.Add(-31 * time.Second) }

func (w *slowWriter) AllocMany(context.Context, []client.Request) ([]client.Result, error) {
	if w.issued++; w.issued == w.stallsWith {
		w.stall()
	}
	var result client.Result
	result.First = w.issued
	return []client.Result{result}, nil
}

func TestWriterGivesUpANumberThatItHasHeldTooLong(t *testing.T) {
	testenv.Slow(t)
	db, err := sql.Open("postgres", servers.PostgreSQL(t, "postgres", "fsync=off"))
	testenv.Must(t, err)
	defer db.Close()
	start := func(t *testing.T) *slowWriter {
		w := &slowWriter{}
		log, err := New(db, Config{Dialect: PostgreSQL, Numbers: w, Space: "conv", Table: "messages"})
		testenv.Must(t, err)
		_, err = db.Exec(log.Schema())
		testenv.Must(t, errors.Join(err, log.checkTable(t.Context())))
		waves, _ := divide(t.Context(), []addressed{{t.Name(), Entry{ID: "m"}.clone()}}, make([]Receipt, 1))
		w.delivery, w.run = &delivery{Log: log, leaveAdmission: func() {}}, waves[0][0]
		return w
	}
	storesAsSecond := func(t *testing.T, w *slowWriter) {
		_, err := w.admitAndDeliver(testenv.Within(t, time.Minute), []*run{w.run})
		if got := w.run.receipts[0]; err != nil || w.run.err != nil || got != (Receipt{Seq: 2}) {
			t.Errorf("got %+v, %v and %v; want the second number", got, err, w.run.err)
		}
	}
	t.Run("before its transaction", func(t *testing.T) {
		w := start(t)
		w.stallsWith = 1
		storesAsSecond(t, w)
	})
	t.Run("during its statements", func(t *testing.T) {
		w := start(t)
		w.allocate(t.Context(), []*run{w.run})
		w.stall()
		if err := w.writeRuns(t.Context(), []*run{w.run}); !errors.Is(err, errFenced) {
			t.Fatalf("got %v", err)
		}
		storesAsSecond(t, w)
	})
	t.Run("once, if its callback is always slow", func(t *testing.T) {
		w := start(t)
		var calls []int64
		w.with = func(_ *sql.Tx, seq int64) error {
			calls = append(calls, seq)
			w.stall()
			return nil
		}
		if storesAsSecond(t, w); !slices.Equal(calls, []int64{1, 2}) {
			t.Errorf("the callback got %v", calls)
		}
	})
}
