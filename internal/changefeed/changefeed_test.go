package changefeed

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// apply adds an entry whose changes have the values from first on.
func apply(l *Log, index uint64, first, changes int) {
	l.Begin(index)
	for v := first; v < first+changes; v++ {
		l.Add(terms.Key{Space: 3, Hi: uint64(v), Lo: ^uint64(v)}, terms.Seq(v))
	}
	l.End()
}

func valuesOf(t *testing.T, page *seqpb.FeedPage) (values []int) {
	t.Helper()
	testenv.Must(t, Each(page, func(k terms.Key, v terms.Seq) {
		if k != (terms.Key{Space: 3, Hi: uint64(v), Lo: ^uint64(v)}) {
			t.Errorf("value %d has the key %v", v, k)
		}
		values = append(values, int(v))
	}))
	return values
}

func TestReaderGetsEveryChangeOrIsToldToRestart(t *testing.T) {
	const capacity = 50
	rng, l := testenv.Rand(1, 1), New(capacity, 1)
	position, next, added, restarts := uint64(1), 0, 0, 0
	for index := uint64(2); index < 5000; index += 1 + rng.Uint64N(2) {
		n := rng.IntN(12)
		apply(l, index, added, n)
		added += n
		if rng.IntN(8) > 0 {
			continue
		}
		page := l.Read(position)
		if page.Restarted != (added-next > capacity) {
			t.Fatalf("%d changes behind: restarted is %v", added-next, page.Restarted)
		}
		if page.Restarted {
			next, restarts = added, restarts+1
		}
		for _, v := range valuesOf(t, page) {
			if v != next {
				t.Fatalf("got change %d, want %d", v, next)
			}
			next++
		}
		if position = page.Position; next != added || position != index {
			t.Fatalf("read up to change %d of %d, and entry %d of %d", next, added, position, index)
		}
	}
	if restarts == 0 {
		t.Error("the reader never fell behind")
	}
}

func TestPageEndsWithAnEntry(t *testing.T) {
	l := New(Capacity, 1)
	for i := range 3 {
		apply(l, uint64(2+i), i*pageChanges*3/4, pageChanges*3/4)
	}
	first := l.Read(1)
	if n := len(valuesOf(t, first)); !first.More || first.Position != 3 || n != pageChanges*3/2 {
		t.Errorf("the first page has %d changes up to entry %d, more: %v", n, first.Position, first.More)
	}
	rest := l.Read(first.Position)
	if values := valuesOf(t, rest); rest.More || values[0] != pageChanges*3/2 || len(values) != pageChanges*3/4 {
		t.Errorf("the second page has %d changes from %d, more: %v", len(values), values[0], rest.More)
	}
}

func TestPositionsThatTheLogDoesNotCoverRestartTheFeed(t *testing.T) {
	l := New(Capacity, 10)
	apply(l, 11, 0, 1)
	l.Skip(20)
	apply(l, 21, 1, 1)
	for position, restarts := range map[uint64]bool{0: true, 11: true, 19: true, 20: false, 21: false, 22: true} {
		if page := l.Read(position); page.Restarted != restarts || page.Position != 21 {
			t.Errorf("after %d: %+v", position, page)
		}
	}
}

func TestTruncatedPageIsRejected(t *testing.T) {
	if Each(&seqpb.FeedPage{Changes: make([]byte, changeBytes+1)}, nil) == nil {
		t.Error("no error")
	}
}

func TestRequestWaitsForAChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		l := New(Capacity, 1)
		locked := func(f func(*Log)) error {
			mu.Lock()
			defer mu.Unlock()
			f(l)
			return nil
		}
		time.AfterFunc(10*time.Millisecond, func() { _ = locked(func(l *Log) { apply(l, 2, 0, 0) }) })
		time.AfterFunc(30*time.Millisecond, func() { _ = locked(func(l *Log) { apply(l, 3, 7, 1) }) })
		began := time.Now()
		page, err := Serve(t.Context(), &seqpb.FeedRequest{After: 1, WaitMs: 500}, locked)
		testenv.Must(t, err)
		if !slices.Equal(valuesOf(t, page), []int{7}) || time.Since(began) != 30*time.Millisecond {
			t.Errorf("got %+v after %v", page, time.Since(began))
		}
		began = time.Now()
		page, err = Serve(t.Context(), &seqpb.FeedRequest{After: 3, WaitMs: 1 << 31}, locked)
		if err != nil || len(page.Changes) > 0 || page.Position != 3 || time.Since(began) != WaitMax {
			t.Errorf("got %+v, %v after %v", page, err, time.Since(began))
		}
	})
}
