package allocsvr

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/issue"
	"github.com/seqsvr/seqsvr/allocsvr/storetest"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/wire/commitstream"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

func (r *rig) failOver(lost *node, to string) {
	lost.Kill()
	r.store.Expire(lost.name)
	r.store.Assign(to)
	settle()
}

func (n *node) wantAfterGap(t *testing.T, k terms.Key, from, to terms.Seq) {
	t.Helper()
	if r := n.take(t, k, 1); r.First != to+1 || r.GapFrom != from || r.GapTo != to {
		t.Fatalf("%s: key %v: got %+v, want the gap %d..%d", n.name, k, r, from, to)
	}
}

func TestTakeoverCostsOneOperationPerSectionAndServesFromMemory(t *testing.T) {
	const keys = 5000
	inRig(t, storetest.Config{}, func(r *rig) {
		a, b := bootPair(r, resident)
		touchAll(t, a, keys, everyUID, 1)
		before := r.operations()
		r.failOver(a, "b1")
		b.net.Cut(true)
		for u := range uint64(keys) {
			b.wantCurrent(t, uid(u), 100)
			b.wantAfterGap(t, uid(u), 1, 100)
			b.wantNext(t, uid(u), 102)
		}
		if got := r.operations() - before; got != 2*len(allSections) {
			t.Errorf("%d operations, want one for each section of two spaces", got)
		}
	})
}

func TestUnreportedGapsStayInMemoryThroughRestartsHandoversAndLosses(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		a, b := bootPair(r, resident)
		c := r.boot("c1", resident)
		touchAll(t, a, 4, everyUID, 1)
		r.failOver(a, "b1")
		b.wantAfterGap(t, uid(0), 1, 100)

		b.Kill()
		b = r.boot("b1", resident)
		b.wantNext(t, uid(0), 102)
		b.wantAfterGap(t, uid(1), 1, 100)

		r.store.Move("c1", allSections...)
		settle()
		c.wantAfterGap(t, uid(2), 1, 100)
		time.Sleep(time.Minute)
		c.wantNext(t, uid(1), 102)

		r.failOver(c, "b1")
		for u := range uint64(4) {
			b.wantAfterGap(t, uid(u), 1, 200)
		}
		if n := r.operations(state.OpReserve); n != 4 {
			t.Errorf("%d reservations, want the first 4", n)
		}
	})
}

func TestFirstCallAfterATakeoverMayExceedTheGrantAndBeRetried(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		a, b := bootPair(r, resident)
		touchAll(t, a, 2, everyUID, 1)
		r.failOver(a, "b1")
		for u, count := range []uint32{1, 5000} {
			for _, replayed := range []bool{false, true} {
				got, err := b.Local().AllocOne(context.Background(), uid(uint64(u)), count, rid(1))
				if want := (issue.Result{First: 101, Count: count, GapFrom: 1, GapTo: 100, Replayed: replayed}); err != nil || got != want {
					t.Errorf("got %+v, %v; want %+v", got, err, want)
				}
			}
			b.wantNext(t, uid(uint64(u)), 101+terms.Seq(count))
		}
	})
}

func TestLostKeysThatDoNotFitAreLoadedWhenTheyAreUsed(t *testing.T) {
	const keys = 40_000
	inRig(t, storetest.Config{}, func(r *rig) {
		a := r.boot("a1", resident)
		r.store.Assign("a1")
		b := r.boot("b1", resident, func(c *Config) { c.ArenaMaxBytes = 2 << 20 })
		touchAll(t, a, keys, everyUID, 1)
		r.failOver(a, "b1")
		if held := b.Stats().Keys; held < keys/2 || held == keys {
			t.Errorf("%d keys were loaded", held)
		}
		for u := uint64(0); u < keys; u += 97 {
			b.wantAfterGap(t, uid(u), 1, 100)
		}
	})
}

// interceptedConn passes the pages of takeovers through page, and calls execute before each batch.
type interceptedConn struct {
	StoreConn
	page    func() error
	execute func(*seqpb.ExecuteRequest)
}

func (c interceptedConn) Read(ctx context.Context, q *seqpb.ReadRequest) (*seqpb.ReadReply, error) {
	rep, err := c.StoreConn.Read(ctx, q)
	if err == nil && q.Granted != nil && c.page != nil {
		err = c.page()
	}
	return rep, err
}

func (c interceptedConn) CommitStream() commitstream.Stream {
	return interceptedStream{c.StoreConn.CommitStream(), c.execute}
}

type interceptedStream struct {
	commitstream.Stream
	execute func(*seqpb.ExecuteRequest)
}

func (s interceptedStream) StartExecute(q *seqpb.ExecuteRequest, done func(*seqpb.ExecuteReply, error)) {
	s.execute(q)
	s.Stream.StartExecute(q, done)
}

// loseToIntercepted loses a node that has used uid 0, and returns its successor.
func (r *rig) loseToIntercepted(page func() error, execute func()) *node {
	a := r.boot("a1", resident)
	r.store.Assign("a1")
	b := r.boot("b1", resident, func(c *Config) {
		dial := c.Dial
		c.Dial = func(addr string) (StoreConn, error) {
			conn, err := dial(addr)
			return interceptedConn{conn, page, func(*seqpb.ExecuteRequest) { execute() }}, err
		}
	})
	touchAll(r.t, a, 1, everyUID, 1)
	r.failOver(a, "b1")
	return b
}

func TestTakeoverDoesNotLoadAKeyThatIsBeingReleased(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		var advancing atomic.Bool
		commit := make(chan struct{})
		b := r.loseToIntercepted(func() error {
			if !advancing.Load() {
				return errors.New("the page is lost")
			}
			return nil
		}, func() {
			if advancing.Load() {
				<-commit
			}
		})
		advancing.Store(true)
		var calls sync.WaitGroup
		calls.Go(func() { b.advance(t, issue.Advance{Key: uid(0), To: 150}) })
		time.Sleep(200 * time.Millisecond) // A page is read while the advance waits.
		calls.Go(func() {
			if got, err := b.Local().AllocOne(context.Background(), uid(0), 1, nil); err != nil || got.First != 151 {
				t.Errorf("a call during the advance got %+v, %v", got, err)
			}
		})
		time.Sleep(10 * time.Millisecond)
		close(commit)
		calls.Wait()
	})
}

func TestLatePageRevivesNothingInASectionThatLeftAndReturned(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		deliver := make(chan struct{})
		b := r.loseToIntercepted(func() error { <-deliver; return nil }, func() {})
		c := r.boot("c1", resident)
		r.store.Move("c1", allSections...)
		settle()
		c.wantAfterGap(t, uid(0), 1, 100)
		c.advance(t, issue.Advance{Key: uid(0), To: 500})
		r.store.Move("b1", allSections...)
		settle()
		close(deliver)
		settle()
		if got := b.take(t, uid(0), 1); got.First != 501 {
			t.Errorf("got %+v after an advance to 500", got)
		}
	})
}
