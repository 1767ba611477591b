package allocsvr

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/issue"
	"github.com/seqsvr/seqsvr/allocsvr/storetest"
	"github.com/seqsvr/seqsvr/internal/terms"
)

func (n *node) advance(t *testing.T, a issue.Advance) issue.Advance {
	t.Helper()
	asks := []issue.Advance{a}
	n.AdvanceEach(context.Background(), asks, time.Minute)
	if asks[0].Err != nil {
		t.Fatalf("%s: advance of %v to %d: %v", n.name, a.Key, a.To, asks[0].Err)
	}
	return asks[0]
}

func (n *node) wantAdvance(t *testing.T, a issue.Advance, before, now terms.Seq) {
	t.Helper()
	if got := n.advance(t, a); got.Before != before || got.Now != now {
		t.Errorf("%s: advance of %v to %d went from %d to %d, want %d to %d", n.name, a.Key, a.To, got.Before, got.Now, before, now)
	}
}

func TestAdvanceNeverLowersCounter(t *testing.T) {
	inRig(t, storetest.Config{Auto: true}, func(r *rig) {
		n := r.boot("a1")
		fresh, held := uid(1), uid(2)
		n.wantAdvance(t, issue.Advance{Key: fresh, To: 500}, 0, 500)
		if res := n.take(t, fresh, 1); res.First != 501 || res.GapFrom != 1 || res.GapTo != 500 {
			t.Errorf("after the advance: %+v, want 501 behind the gap 1..500", res)
		}
		n.take(t, held, 7)
		n.wantAdvance(t, issue.Advance{Key: held, To: 7}, 7, 7)
		n.wantAdvance(t, issue.Advance{Key: held, To: 3}, 7, 7)
		n.wantNext(t, held, 8)
		n.wantAdvance(t, issue.Advance{Key: held, To: 1000}, 8, 1000)
		n.wantCurrent(t, held, 1000)
		if res := n.take(t, held, 1); res.First != 1001 || res.GapFrom != 9 || res.GapTo != 1000 {
			t.Errorf("after the advance: %+v, want 1001 behind the gap 9..1000", res)
		}
		n.wantAdvance(t, issue.Advance{Key: held, To: 1000}, 1001, 1001)
	})
}

func TestConditionalAdvanceChangesOnlyUnusedKeys(t *testing.T) {
	inRig(t, storetest.Config{Auto: true}, func(r *rig) {
		n := r.boot("a1", idleAfter(time.Second))
		n.wantAdvance(t, issue.Advance{Key: uid(1), To: 50, IfNone: true}, 0, 50)
		n.wantAdvance(t, issue.Advance{Key: uid(1), To: 90, IfNone: true}, 50, 50)
		n.take(t, uid(2), 3)
		n.wantAdvance(t, issue.Advance{Key: uid(2), To: 90, IfNone: true}, 3, 3)
		time.Sleep(5 * time.Second)
		if n.holds(uid(2)) {
			t.Fatal("the idle key is still held")
		}
		n.wantAdvance(t, issue.Advance{Key: uid(2), To: 90, IfNone: true}, 3, 3)
		n.wantNext(t, uid(2), 4)
	})
}

func TestAdvanceUnderLoadReportsGapsAndIssuesNoDuplicates(t *testing.T) {
	inRig(t, storetest.Config{Auto: true}, func(r *rig) {
		n := r.boot("a1")
		const rounds = 200
		turn := make(chan struct{}, 1) // used as a lock, because blocking on a real mutex would stop simulated time
		var last terms.Seq
		var wg sync.WaitGroup
		wg.Go(func() {
			for i := range rounds {
				n.advance(t, issue.Advance{Key: uid(1), To: terms.Seq(1000 * (i + 1))})
				time.Sleep(time.Millisecond)
			}
		})
		for range 3 {
			wg.Go(func() {
				for range 20 * rounds {
					turn <- struct{}{}
					res := n.take(t, uid(1), 1)
					if res.First != last+1 && (res.GapFrom > last+1 || res.GapTo != res.First-1) || res.First <= last {
						t.Errorf("%+v after %d", res, last)
					}
					last = res.First
					<-turn
					time.Sleep(50 * time.Microsecond)
				}
			})
		}
		wg.Wait()
		if last < 1000*rounds {
			t.Errorf("the last number is %d, though the key was raised to %d", last, 1000*rounds)
		}
	})
}

func TestRetriedAdvanceReportsSuccessAfterLostReply(t *testing.T) {
	inRig(t, storetest.Config{Auto: true}, func(r *rig) {
		n := r.boot("a1")
		n.take(t, uid(2), 5)
		settle()
		n.net.Fates(storetest.LoseReply, storetest.LoseReply)
		asks := []issue.Advance{{Key: uid(1), To: 70, IfNone: true}, {Key: uid(2), To: 70}}
		n.AdvanceEach(context.Background(), asks, time.Minute)
		for _, a := range asks {
			if a.Err != nil || a.Now != 70 {
				t.Errorf("%+v", a)
			}
		}
		if asks[0].Before != 0 {
			t.Errorf("SETNX found %d, which was its own", asks[0].Before)
		}
		n.take(t, uid(2), 1)
	})
}
