package allocsvr

import (
	"context"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/sections"
	"github.com/seqsvr/seqsvr/allocsvr/storetest"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// This many consecutive uids cover all sections.
const many = 2500

func largeSteps(c *Config) { c.Steps = sections.Fixed(10_000) }

func TestNewOwnerPrefetchesKeysAfterHandover(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		a, b := bootPair(r, withoutParcels, largeSteps)
		for u := range uint64(many) {
			a.take(t, uid(u), 7)
		}
		r.store.Move("b1", allSections...)
		time.Sleep(time.Second)
		before := b.Stats()
		for u := range uint64(many) {
			b.wantNext(t, uid(u), 8)
		}
		if after := b.Stats(); after.ColdWaits != before.ColdWaits {
			t.Errorf("%d callers waited for a raise", after.ColdWaits-before.ColdWaits)
		}
		settle()
		if after := b.Stats(); after.Prefetches != before.Prefetches {
			t.Errorf("%d keys were raised again for one number", after.Prefetches-before.Prefetches)
		}
	})
}

// A key that was handed over may no longer be in use, so the new owner prefetches only a small
// range for it.
func TestPrefetchAfterHandoverReservesSmallRange(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		a, b := bootPair(r, withoutParcels, largeSteps)
		a.take(t, uid(1), 57)
		r.store.Move("b1", allSections...)
		settle()
		if got := r.store.Record(uid(1)); got != (state.Record{Floor: 57, Bound: 157, Epoch: 2}) {
			t.Errorf("%+v", got)
		}
		b.take(t, uid(1), 60)
		settle()
		if got := r.store.Record(uid(1)); got.Bound-got.Floor != 10_000 {
			t.Errorf("in use again, and still %+v", got)
		}
	})
}

func TestNewOwnerPrefetchesKeysAfterFailover(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		a, b := bootPair(r)
		var keys []terms.Key
		for u := range uint64(many) {
			a.take(t, uid(u), 7)
			keys = append(keys, uid(u))
		}
		settle()
		lost := r.store.Record(uid(1)).Bound
		r.store.Expire("a1")
		r.store.Assign("b1")
		r.store.Held("b1", keys...)
		time.Sleep(time.Second)
		before := b.Stats()
		for _, k := range keys {
			if got := b.take(t, k, 1); got.First != lost+1 || got.HoleTo != lost {
				t.Fatalf("%v: %+v, want the first number after a hole up to %d", k, got, lost)
			}
		}
		if after := b.Stats(); after.Raises != before.Raises {
			t.Errorf("%d callers waited for a raise", after.Raises-before.Raises)
		}
	})
}

// The old owner sends its key list only so that the new owner can prefetch. If the list is lost,
// nothing is prefetched, but the numbers are still correct.
func TestHandoverSkipsNoNumbersWhenPrefetchListIsLost(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		a, b := bootPair(r, withoutParcels)
		r.peers.Hook(func(*seqpb.TakeWindowRequest) bool { return false })
		for _, k := range keyPerSection() {
			a.take(t, k, 5)
		}
		r.store.Move("b1", allSections...)
		time.Sleep(5 * time.Second)
		for _, k := range keyPerSection() {
			if got := r.store.Record(k); got.Epoch != 0 {
				t.Errorf("%v was raised: %+v", k, got)
			}
			b.wantNext(t, k, 6)
		}
	})
}

func TestCallerHasPriorityOverHandoverPrefetches(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		a, b := bootPair(r, withoutParcels)
		for u := range uint64(many) {
			a.take(t, uid(u), 1)
		}
		b.net.SetDelay(100 * time.Millisecond) // A batch's round trip takes 200 ms.
		r.store.Move("b1", allSections...)
		time.Sleep(300 * time.Millisecond)
		begun := time.Now()
		b.wantNext(t, uid(many-1), 2)
		if waited := time.Since(begun); waited > 400*time.Millisecond {
			t.Errorf("a caller waited %v, longer than the batch under way and its own", waited)
		}
	})
}

// A handover pauses between groups of sections. Otherwise the next owner would receive keys faster
// than it can prefetch them, and nearly every caller would have to wait.
func TestHandoverPausesSoThatNewOwnerCanPrefetch(t *testing.T) {
	testenv.Slow(t)
	inRig(t, storetest.Config{}, func(r *rig) {
		// Each of six sections is a group of its own. A group of several sections takes one batch or
		// two, depending on the scheduler, and the pause after it is in proportion.
		var keys []terms.Key
		for u := uint64(0); len(keys) < 6*1024; u++ {
			if k := uid(u); k.Section(uint32(len(allSections))) < 6 {
				keys = append(keys, k)
			}
		}
		a, b := bootPair(r, withoutParcels)
		for _, k := range keys {
			a.take(t, k, 1)
		}
		a.net.SetDelay(5 * time.Millisecond)
		b.net.SetDelay(5 * time.Millisecond)
		r.store.Move("b1", allSections...)
		worst, raised := 0, 0
		for begun := time.Now(); raised < len(keys); time.Sleep(time.Millisecond) {
			if took := time.Since(begun); took > 1200*time.Millisecond {
				t.Fatalf("after %v %d keys of %d have arrived", took, raised, len(keys))
			}
			cold := 0
			raised = 0
			for _, k := range keys {
				switch r.store.Record(k).Epoch {
				case 0:
					cold++
				case 2:
					raised++
				}
			}
			worst = max(worst, cold)
		}
		if worst == 0 || worst > 1024 {
			t.Errorf("%d keys were cold at once", worst)
		}
	})
}

// Handovers are paced to protect callers, but Stop must shorten the pauses to finish within its
// timeout.
func TestStopHandsOverGraduallyButWithinItsTimeout(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		const limit = time.Second
		a, _ := bootPair(r, withoutParcels, func(c *Config) { c.StopTimeout = limit })
		for u := range uint64(many) {
			a.take(t, uid(u), 7)
		}
		a.net.SetDelay(50 * time.Millisecond)
		begun := time.Now()
		if err := a.Stop(context.Background()); err != nil {
			t.Error(err)
		}
		if took := time.Since(begun); took < limit/2 {
			t.Errorf("it took %v only, without a rest for the callers", took)
		}
	})
}
