package allocsvr

import (
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/sections"
	"github.com/seqsvr/seqsvr/allocsvr/storetest"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// This many consecutive uids cover all sections.
const many = 2500

func largeSteps(c *Config) { c.Steps = sections.Fixed(10_000) }

// A lost owner's key may no longer be in use, so the new owner takes over only a small range for it.
func TestTakeoverReservesASmallRange(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		a, b := bootPair(r, largeSteps)
		a.take(t, uid(1), 57)
		r.store.Expire("a1")
		r.store.Assign("b1")
		settle()
		cell, _ := b.arena.Find(uid(1))
		if _, floor, bound := cell.Gap(); bound-floor != 100 {
			t.Errorf("reserved %d..%d", floor+1, bound)
		}
		b.take(t, uid(1), 1)
		b.take(t, uid(1), 59)
		settle()
		if got := r.store.Record(uid(1)); got.Bound-got.Floor != 10_000 {
			t.Errorf("in use again, and still %+v", got)
		}
	})
}

func TestKeysOfASpaceThatIsNotResidentAreTakenOver(t *testing.T) {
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
		time.Sleep(time.Second)
		before := b.Stats()
		for _, k := range keys {
			if got := b.take(t, k, 1); got.First != lost+1 || got.GapTo != lost {
				t.Fatalf("%v: %+v, want the first number after a gap up to %d", k, got, lost)
			}
		}
		if after := b.Stats(); after.Reservations != before.Reservations {
			t.Errorf("%d callers waited for a reservation", after.Reservations-before.Reservations)
		}
	})
}

func TestCallerHasPriorityOverATakeover(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		a, b := bootPair(r)
		for u := range uint64(many) {
			a.take(t, uid(u), 1)
		}
		b.net.SetDelay(100 * time.Millisecond) // A batch's round trip takes 200 ms.
		r.store.Expire("a1")
		r.store.Assign("b1")
		time.Sleep(200 * time.Millisecond)
		begun := time.Now()
		b.take(t, uid(many-1), 1)
		if waited := time.Since(begun); waited > 400*time.Millisecond {
			t.Errorf("a caller waited %v, longer than the batch under way and its own", waited)
		}
	})
}

func TestUnusedKeyOfATakeoverIsEvictedAndKeepsItsGap(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		a, b := bootPair(r, idleAfter(10*time.Second))
		a.take(t, uid(1), 7)
		r.failOver(a, "b1")
		if keys := b.Stats().Keys; keys != 1 {
			t.Fatalf("%d keys were taken over", keys)
		}
		time.Sleep(time.Minute)
		if b.holds(uid(1)) {
			t.Error("the idle key is still in memory")
		}
		b.wantAfterGap(t, uid(1), 1, 100)
	})
}
