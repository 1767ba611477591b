package keywatch

import (
	"errors"
	"math"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/admission"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func TestChangeReachesEveryWatcherOfItsKeyAtOnce(t *testing.T) {
	inRig(t, func(r *rig) {
		a, b := r.subscribe(keys(0, 3), nil), r.subscribe(keys(2, 4), nil)
		time.Sleep(time.Hour)
		r.set(key(2), 5)
		a.want(2, 5)
		b.want(0, 5)
		r.Reached(key(2), 4) // Allocations may report out of order.
		time.Sleep(time.Hour)
		if a.want(2, 5); a.sent != 4 || b.sent != 3 || r.keysRead() != 5 {
			t.Errorf("%d and %d values were sent, and %d keys were read", a.sent, b.sent, r.keysRead())
		}
	})
}

func TestLateReportOfAnEarlierAllocationHidesNoChange(t *testing.T) {
	inRig(t, func(r *rig) {
		c := r.subscribe(keys(0, 1), nil)
		time.Sleep(time.Second / 2)
		release := c.block()
		r.set(key(0), 1)
		c.want(0, 1)
		r.set(key(0), 7)
		r.Reached(key(0), 6)
		release()
		time.Sleep(time.Second)
		c.want(0, 7)
	})
}

func TestInvalidationDuringAReadCausesAnotherRead(t *testing.T) {
	inRig(t, func(r *rig) {
		r.perKey = time.Second
		c := r.subscribe(keys(0, 1), nil)
		time.Sleep(500 * time.Millisecond)
		r.locked(func() { r.values[key(0)] = 9 })
		r.Invalidate(key(0))
		time.Sleep(2 * time.Second)
		c.want(0, 9)
	})
}

// A feed may lag, so a change that arrives after a watch began can be older than the watch.
func TestFirstValueComesFromARead(t *testing.T) {
	inRig(t, func(r *rig) {
		r.values[key(0)], r.down = 7, true
		c := r.subscribe(keys(0, 1), nil)
		c.want(0, -1)
		r.Reached(key(0), 6)
		time.Sleep(time.Second)
		c.want(0, -1)
		r.locked(func() { r.down = false })
		time.Sleep(time.Second)
		c.want(0, 7)
	})
}

func TestChangeDuringTheFirstReadIsNotLost(t *testing.T) {
	inRig(t, func(r *rig) {
		r.perKey = time.Second
		c := r.subscribe(keys(0, 1), nil)
		time.Sleep(500 * time.Millisecond)
		r.set(key(0), 3)
		time.Sleep(time.Second)
		c.want(0, 3)
	})
}

func TestBlockedSubscriberHoldsUpNobodyAndGetsOneValueForEachKey(t *testing.T) {
	inRig(t, func(r *rig) {
		slow, fast := r.subscribe(keys(0, 10), nil), r.subscribe(keys(0, 10), nil)
		time.Sleep(time.Second / 2)
		release := slow.block()
		for v := 1; v <= 1000; v++ {
			r.set(key(v%10), terms.Seq(v))
			time.Sleep(intervalDefault)
			fast.want(v%10, v)
		}
		release()
		time.Sleep(time.Second)
		if slow.want(9, 999); slow.sent != 10+1+10 {
			t.Errorf("the slow subscriber was sent %d values", slow.sent)
		}
	})
}

func TestFirstReadsOutlastAnOutageAndASlowDisk(t *testing.T) {
	inRig(t, func(r *rig) {
		const n = 30_000
		c := r.subscribe(keys(0, n), nil)
		time.Sleep(100 * time.Millisecond)
		r.locked(func() { r.down = true })
		time.Sleep(time.Minute)
		r.locked(func() { r.down = false })
		time.Sleep(100 * time.Millisecond)
		r.locked(func() { r.perKey = 10 * time.Millisecond })
		if known := c.known(); known == 0 || known == n {
			t.Fatalf("the disk became slow after %d keys", known)
		}
		time.Sleep(10 * time.Minute)
		if c.known() != n || len(c.failures) > 0 || r.keysRead() != n || r.timeouts > 5 {
			t.Errorf("%d keys have a value and %d failed, after reads of %d keys and %d timeouts", c.known(), len(c.failures), r.keysRead(), r.timeouts)
		}
	})
}

func TestFirstReadsGiveWayToCallers(t *testing.T) {
	for busy, largest := range map[bool]int{false: admission.PieceKeys, true: admission.BusyKeys} {
		inRig(t, func(r *rig) {
			const n = 20_000
			if busy {
				r.throttle.NoteCallers()
			}
			c := r.subscribe(keys(0, n), nil)
			time.Sleep(time.Second)
			if c.known() != n || slices.Max(r.pieces) != largest {
				t.Errorf("busy %v: %d keys have a value, from pieces of up to %d", busy, c.known(), slices.Max(r.pieces))
			}
		})
	}
}

func TestNeitherAJoinNorAChangedKeyWaitsBehindALargeWatch(t *testing.T) {
	inRig(t, func(r *rig) {
		const n = 50_000
		r.perKey = time.Millisecond
		large := r.subscribe(keys(0, n), nil)
		time.Sleep(time.Second)
		small := r.subscribe(keys(n, n+1), nil)
		r.set(key(n-1), 4)
		time.Sleep(time.Second)
		small.want(0, 0)
		large.want(n-1, 4)
		large.want(n-2, -1)
	})
}

func TestJoinWaitsForOnlyAFewKeysOfEachLargeWatch(t *testing.T) {
	inRig(t, func(r *rig) {
		const watches, n = 20, 5000
		for i := range watches {
			r.subscribe(keys(i*n, (i+1)*n), nil)
		}
		time.Sleep(200 * time.Millisecond)
		before := r.keysRead()
		small := r.subscribe(keys(watches*n, watches*n+1), nil)
		for small.get(0) < 0 {
			time.Sleep(time.Millisecond)
		}
		if read := r.keysRead() - before; read > watches*turnKeys+2*admission.PieceKeys {
			t.Errorf("the join waited for %d keys", read)
		}
	})
}

func TestEditsAddAndRemoveKeys(t *testing.T) {
	inRig(t, func(r *rig) {
		r.pool = NewKeyPool(3)
		refusal := status.Refusef(seqpb.Code_CODE_UNAUTHORIZED, "no")
		c := r.subscribe(nil, make(chan Edit))
		c.edits <- Edit{Add: []NewKey{{Key: key(10)}, {Failure: refusal}, {Key: key(12)}, {Key: key(13)}, {Key: key(14)}}}
		c.edits <- Edit{Remove: []uint32{0, 1, 99}, Add: adding(key(14)).Add}
		time.Sleep(time.Second)
		for i := 10; i < 15; i++ {
			r.set(key(i), terms.Seq(i))
		}
		time.Sleep(time.Second)
		if c.get(0) > 0 || c.get(2) != 12 || c.get(3) != 13 || c.get(5) != 14 || c.applied != 2 {
			t.Errorf("values %v after %d edits", c.values, c.applied)
		}
		if len(c.failures) != 2 || c.failures[1].GetCode() != refusal.Code || c.failures[4].GetCode() != seqpb.Code_CODE_BUSY {
			t.Errorf("failures %v", c.failures)
		}
	})
}

func TestFrequentJoinsDoNotHoldBackChanges(t *testing.T) {
	inRig(t, func(r *rig) {
		r.inMemory = true
		r.pace.busyUntil = time.Now().Add(time.Hour)
		c := r.subscribe(nil, make(chan Edit))
		c.edits <- adding(key(0))
		for v := 1; v <= 20; v++ {
			r.set(key(0), terms.Seq(v))
			for range 4 {
				c.edits <- adding(key(v))
				time.Sleep(intervalDefault / 3)
			}
			c.want(0, v)
		}
	})
}

func TestKeysThatComeAndGoDoNotPileUpWhileTheStoresAreDown(t *testing.T) {
	inRig(t, func(r *rig) {
		r.perKey, r.timeout = time.Hour, time.Hour
		c := r.subscribe(nil, make(chan Edit))
		c.edits <- adding(key(0))
		c.known()
		for i := range 100 {
			edit := adding(keys(1, 501)...)
			for j := range 500 {
				edit.Remove = append(edit.Remove, uint32(i*500+1+j-500))
			}
			c.edits <- edit
		}
		c.known()
		if queued := len(r.reader.turns[0].unread); queued > 10*500 {
			t.Errorf("%d keys are queued", queued)
		}
	})
}

func TestStreamEndsBeforeItsIndexesWrap(t *testing.T) {
	s := &subscription{added: math.MaxUint32}
	if err := s.apply(adding(key(0))); !errors.Is(err, errIndexesUsedUp) {
		t.Errorf("got %v", err)
	}
}

func TestCloseEndsAllSubscriptions(t *testing.T) {
	inRig(t, func(r *rig) {
		why := errors.New("cut off")
		before := r.subscribe(keys(0, 1), nil)
		time.Sleep(time.Second)
		r.Close(why)
		for _, c := range []*client{before, r.subscribe(keys(0, 1), nil)} {
			if err := <-c.ended; !errors.Is(err, why) {
				t.Errorf("ended with %v", err)
			}
		}
	})
}

func TestEveryLatestValueArrivesUnderConcurrentChangesInvalidationsAndEdits(t *testing.T) {
	inRig(t, func(r *rig) {
		const n, rounds = 40, 150
		var wg sync.WaitGroup
		for writer := range 4 {
			wg.Go(func() {
				rng := testenv.Rand(uint64(writer), 1)
				for v := range terms.Seq(rounds) {
					k := key(4*rng.IntN(n/4) + writer)
					if rng.IntN(4) > 0 {
						r.set(k, v)
					} else {
						r.locked(func() { r.values[k] = v })
						r.Invalidate(k)
					}
					time.Sleep(time.Duration(rng.IntN(3)) * time.Millisecond)
				}
			})
		}
		// Each client has the keys at the indexes from its base on.
		clients, bases := make([]*client, 3), make([]int, 3)
		for i := range clients {
			clients[i] = r.subscribe(nil, make(chan Edit))
			wg.Go(func() {
				rng := testenv.Rand(uint64(i), 2)
				for round := range 1 + 3*i {
					edit := adding(keys(0, n)...)
					for index := range round * n {
						edit.Remove = append(edit.Remove, uint32(index))
					}
					clients[i].edits <- edit
					bases[i] = round * n
					time.Sleep(time.Duration(rng.IntN(30)) * time.Millisecond)
				}
			})
		}
		wg.Wait()
		time.Sleep(time.Second)
		for i, c := range clients {
			for k := range n {
				c.want(bases[i]+k, int(r.values[key(k)]))
			}
		}
	})
}

func TestChangesAreCollectedOnlyWhileTheNodeIsBusy(t *testing.T) {
	inRig(t, func(r *rig) {
		c := r.subscribe(keys(0, 1), nil)
		value := 0
		messagesAt := func(perSecond int) int {
			time.Sleep(2 * busyFor)
			c.want(0, value)
			before := c.valuesSent()
			for range perSecond {
				value++
				r.set(key(0), terms.Seq(value))
				time.Sleep(time.Second / time.Duration(perSecond))
			}
			return c.valuesSent() - before
		}
		quiet, busy, quietAgain := messagesAt(2000), messagesAt(20_000), messagesAt(2000)
		if quiet != 2000 || busy > 600 || quietAgain != 2000 {
			t.Errorf("2,000, 20,000 and 2,000 changes a second took %d, %d and %d messages", quiet, busy, quietAgain)
		}
	})
}

func TestWatcherThatIsRemovedAfterItsKeyHasChangedStaysRemoved(t *testing.T) {
	inRig(t, func(r *rig) {
		r.inMemory = true
		r.pace.busyUntil = time.Now().Add(time.Hour)
		c := r.subscribe(nil, make(chan Edit))
		c.edits <- adding(key(0))
		c.want(0, 0) // The stream now rests, and takes edits before changes.
		r.set(key(0), 1)
		c.edits <- Edit{Remove: []uint32{0}}
		time.Sleep(time.Second)
		c.want(0, 0)
	})
}

func TestWatcherThatIsRemovedDuringItsReadGetsNoResult(t *testing.T) {
	inRig(t, func(r *rig) {
		r.perKey = time.Second
		c := r.subscribe(nil, make(chan Edit))
		c.edits <- adding(key(0))
		time.Sleep(time.Second / 2)
		c.edits <- Edit{Remove: []uint32{0}}
		time.Sleep(time.Second)
		c.want(0, -1)
	})
}
