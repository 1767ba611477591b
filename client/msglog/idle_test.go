package msglog

import (
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func TestIdleLimitAdaptsToTheLinkButNotToOneConnection(t *testing.T) {
	const s = time.Second
	var p pace
	for i, step := range []struct{ slowAgo, roundTrip, want time.Duration }{
		{time.Hour, 2 * s, 6 * s}, // The first transaction has none to compare with.
		{time.Hour, 2 * s, 6 * s},
		{time.Hour, 1, s},
		{time.Hour, 2 * s, s},
		{0, 1, 3 * s},
		{time.Minute, 1, s},
	} {
		p.slow.Store(new(time.Now().Add(-step.slowAgo)))
		tx := &transaction{roundTrip: p.usual(step.roundTrip)}
		if p.limit(tx, s); tx.idleMax != step.want {
			t.Errorf("step %d: got %v, want %v", i, tx.idleMax, step.want)
		}
	}
}

func TestRivalsStopWhileTheyAreUseless(t *testing.T) {
	var p pace
	allows := func(want bool) {
		t.Helper()
		if got := p.raced.claim(); got != want {
			t.Errorf("got %v", got)
		}
	}
	allows(true)
	allows(false)
	p.repeated(false, errFenced)
	allows(false)
	p.repeated(false, nil)
	allows(true)
	p.repeated(true, nil)
	allows(false)
	p.raced.Store(new(time.Now().Add(-time.Minute)))
	allows(true)
}

// The requests of a distant database add up without making its statements overdue.
func TestStatementsGetTheirRoundTrips(t *testing.T) {
	if got := new(pace).limit(&transaction{roundTrip: 100 * time.Millisecond}, time.Second); got != 1800*time.Millisecond {
		t.Errorf("got %v", got)
	}
}

// MySQL's driver cannot tell a slow connection from the server's work on a check of many conversations.
func TestLongQueryGetsMoreThanTheStrictLimit(t *testing.T) {
	log, err := New(nil, Config{Dialect: MySQL})
	testenv.Must(t, err)
	start := time.Now()
	ctx, cancel := log.queryContext(t.Context(), &transaction{idleMax: log.strictLimit()}, 4000)
	defer cancel()
	if deadline, _ := ctx.Deadline(); deadline.Sub(start) < 4*time.Second {
		t.Errorf("the query gets %v", deadline.Sub(start))
	}
}
