package allocsvr

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/storetest"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// In a full arena most keys of a request wait for what the one before them waits for. If
// there are no numbers for that one, it alone has failed.
func TestAKeyThatWaitsBehindAnotherDoesNotShareItsFailure(t *testing.T) {
	const requests, each, perPage = 4, 7500, 16
	inRig(t, storetest.Config{Sections: 64}, func(r *rig) {
		uidOf := func(i uint64) terms.Key { return uid(i/perPage<<terms.BlockShift | i%perPage) }
		for i := uint64(0); i < requests*each; i += 3 {
			r.store.Put(uidOf(i), state.Record{Floor: terms.MaxSeq, Bound: terms.MaxSeq})
		}
		a := r.boot("a1", func(c *Config) { c.ArenaMaxBytes = 2 << 20 })
		r.store.Assign("a1")
		settle()
		var wg sync.WaitGroup
		for n := range uint64(requests) {
			wg.Go(func() {
				asks := make([]Ask, each)
				for i := range asks {
					asks[i] = Ask{Key: uidOf(n*each + uint64(i)), N: 1}
				}
				a.AllocEach(context.Background(), asks, 5*time.Second)
				wrong := 0
				for i := range asks {
					ended := (n*each+uint64(i))%3 == 0
					if ended != (failureOf(asks[i].Err).Code == seqpb.Code_CODE_EXHAUSTED) || !ended && asks[i].First != 1 {
						if wrong++; wrong == 1 {
							t.Errorf("ask %d: %+v, at its end: %t", i, asks[i], ended)
						}
					}
				}
				if wrong > 1 {
					t.Errorf("%d wrong answers", wrong)
				}
			})
		}
		wg.Wait()
	})
}

// The client sends keys of different callers in one request, and gives that next to no time.
func TestAColdKeyHoldsUpNoWarmOneInAHurry(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		a := r.boot("a1")
		r.store.Assign("a1")
		settle()
		a.take(t, uid(1), 7)
		begun := time.Now()
		ask := func(timeout uint32, keys ...uint64) *seqpb.AllocReply {
			t.Helper()
			begun = time.Now()
			rep, err := a.Alloc(context.Background(), &seqpb.AllocRequest{Uids: keys, TimeoutMs: timeout})
			if err != nil {
				t.Fatal(err)
			}
			return rep
		}
		rep := ask(2, 2, 1)
		if took := time.Since(begun); took != 0 {
			t.Errorf("the warm key waited for %v", took)
		}
		if rep.First[1] != 8 || len(rep.Failures) != 1 || rep.Failures[0].Index != 0 || rep.Failures[0].Code != seqpb.Code_CODE_BUSY {
			t.Fatalf("got %v, want 8 for the warm key, and busy for the cold one", rep)
		}
		settle()
		if rep = ask(2, 2); rep.First[0] != 1 || time.Since(begun) != 0 {
			t.Errorf("got %v after %v, want 1 at once: its raise was begun", rep, time.Since(begun))
		}
		// A request of cold keys alone would hold up the client's next one.
		if rep = ask(2, 3); len(rep.Failures) != 1 || time.Since(begun) != 0 {
			t.Errorf("got %v after %v, want busy at once", rep, time.Since(begun))
		}
		if rep = ask(400, 3); rep.First[0] != 1 {
			t.Errorf("got %v, want 1 for a caller that waits", rep)
		}
	})
}

func TestAPartialRequestWaitsForOneCommitOnly(t *testing.T) {
	const delay = 10 * time.Millisecond // each way
	inRig(t, storetest.Config{}, func(r *rig) {
		a := r.boot("a1")
		r.store.Assign("a1")
		settle()
		a.net.SetDelay(delay)
		ask := func(q *seqpb.AllocRequest, commits time.Duration, want ...uint64) {
			t.Helper()
			begun := time.Now()
			rep, err := a.Alloc(context.Background(), q)
			if took := time.Since(begun); err != nil || !slices.Equal(rep.First, want) || took != commits*2*delay {
				t.Fatalf("%v: got %v, %v after %v; want %v after %d commits", q, rep, err, took, want, commits)
			}
			for _, f := range rep.Failures {
				if f.Code != seqpb.Code_CODE_BUSY || !f.Reserving {
					t.Errorf("%v: %v", q, f)
				}
			}
			synctest.Wait()
		}
		ask(&seqpb.AllocRequest{Uids: []uint64{1}, TimeoutMs: 2}, 0, 0)
		ask(&seqpb.AllocRequest{Uids: []uint64{2, 1, 2}, Partial: true}, 1, 0, 1, 0)
		ask(&seqpb.AllocRequest{Uids: []uint64{2, 2}, Partial: true}, 1, 1, 2)

		ask(&seqpb.AllocRequest{Uids: []uint64{3, 1}, Partial: true}, 0, 0, 2)
		ask(&seqpb.AllocRequest{Uids: []uint64{4, 3}}, 2, 1, 1)
	})
}
