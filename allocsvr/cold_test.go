package allocsvr

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/dispatch"
	"github.com/seqsvr/seqsvr/allocsvr/issue"
	"github.com/seqsvr/seqsvr/allocsvr/storetest"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

func TestKeyAtMaximumValueDoesNotFailOtherWaitingKeys(t *testing.T) {
	testenv.Slow(t)
	const requests, each, perPage = 4, 7500, 16
	inRig(t, storetest.Config{Sections: pageEach}, func(r *rig) {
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
				asks := make([]issue.Ask, each)
				for i := range asks {
					asks[i] = issue.Ask{Key: uidOf(n*each + uint64(i)), N: 1}
				}
				a.Local().AllocEach(context.Background(), asks, 5*time.Second)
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

func TestIncrementalRequestAnswersEachKeyWhenItIsReady(t *testing.T) {
	const delay = 10 * time.Millisecond // one-way latency
	inRig(t, storetest.Config{}, func(r *rig) {
		a := r.boot("a1")
		r.store.Assign("a1")
		settle()
		a.take(t, uid(1), 7)
		a.net.SetDelay(delay)
		seq, begun := dispatch.New(a.PipelineConfig()).Seq(dispatch.Frames), time.Now()
		var mu sync.Mutex
		var got []string
		note := func(rep *seqpb.AllocReply) {
			mu.Lock()
			defer mu.Unlock()
			got = append(got, fmt.Sprint(time.Since(begun), rep.Index, rep.First, rep.More, len(rep.Failures)))
		}
		ask := func(keys ...uint64) (cancel func()) {
			rep := &seqpb.AllocReply{}
			rest, err := seq.AllocIncremental(nil, &seqpb.AllocRequest{Uids: keys}, rep, context.Background)
			if err != nil || rest == nil {
				t.Fatalf("%v: %v, %v", keys, rep, err)
			}
			note(rep)
			defer synctest.Wait()
			return rest(note)
		}
		ask(2)
		time.Sleep(delay)
		ask(3, 1, 2, 3)
		ask(4)()
		time.Sleep(time.Second)
		mu.Lock()
		defer mu.Unlock()
		if want := []string{
			"0s [] [] true 0", "10ms [1] [8] true 0", "10ms [] [] true 0", "10ms [0] [0] false 1",
			"20ms [0] [1] false 0", "20ms [2] [2] true 0", "30ms [0 3] [1 2] false 0",
		}; !slices.Equal(got, want) {
			t.Errorf("got replies %q, want %q", got, want)
		}
	})
}

// A client may send a request with a very short timeout, and then retry the keys that returned BUSY.
func TestRangeReservationCompletesAfterCallerTimesOut(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		a := r.boot("a1")
		r.store.Assign("a1")
		settle()
		a.take(t, uid(1), 7)
		a.net.SetDelay(10 * time.Millisecond)
		begun := time.Now()
		rep, err := a.Alloc(context.Background(), &seqpb.AllocRequest{Uids: []uint64{2, 1}, TimeoutMs: 1})
		if err != nil || time.Since(begun) > time.Millisecond || rep.First[1] != 8 || len(rep.Failures) != 1 || rep.Failures[0].Code != seqpb.Code_CODE_BUSY {
			t.Fatalf("got %v, %v after %v; want 8 for the warm key and busy for the cold one", rep, err, time.Since(begun))
		}
		settle()
		begun = time.Now()
		if rep, err = a.Alloc(context.Background(), &seqpb.AllocRequest{Uids: []uint64{2}, TimeoutMs: 1}); err != nil || rep.First[0] != 1 || time.Since(begun) != 0 {
			t.Errorf("got %v, %v after %v; want 1 at once", rep, err, time.Since(begun))
		}
	})
}

func TestRequestAllowingPartialResultsReturnsAfterFirstCommit(t *testing.T) {
	const delay = 10 * time.Millisecond // one-way latency
	inRig(t, storetest.Config{}, func(r *rig) {
		a := r.boot("a1")
		r.store.Assign("a1")
		settle()
		a.net.SetDelay(delay)
		ask := func(q *seqpb.AllocRequest, takes time.Duration, want ...uint64) {
			t.Helper()
			begun := time.Now()
			rep, err := a.Alloc(context.Background(), q)
			if took := time.Since(begun); err != nil || !slices.Equal(rep.First, want) || took != takes {
				t.Fatalf("%v: got %v, %v after %v; want %v after %v", q, rep, err, took, want, takes)
			}
			for _, f := range rep.Failures {
				if f.Code != seqpb.Code_CODE_BUSY || !f.Reserving {
					t.Errorf("%v: %v", q, f)
				}
			}
			synctest.Wait()
		}
		gone, cancel := context.WithCancel(context.Background())
		cancel()
		_, _ = a.Alloc(gone, &seqpb.AllocRequest{Uids: []uint64{1}}) // A canceled call starts the reservation but takes no number.
		time.Sleep(delay)
		ask(&seqpb.AllocRequest{Uids: []uint64{2, 1, 2}, Partial: true}, delay, 0, 1, 0)
		ask(&seqpb.AllocRequest{Uids: []uint64{2, 2}, Partial: true}, delay, 1, 2)

		ask(&seqpb.AllocRequest{Uids: []uint64{3, 1}, Partial: true}, 0, 0, 2)
		ask(&seqpb.AllocRequest{Uids: []uint64{4, 3}}, 2*delay, 1, 1)
	})
}
