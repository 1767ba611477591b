package allocsvr

import (
	"context"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/storetest"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
)

// collidingKeys returns three keys whose 128-bit name hashes share their upper 64 bits. As an edge
// case, the lower 64 bits of the last key are 0.
func collidingKeys() [3]terms.Key {
	const position = 0x5eed_5eed_5eed_5e00
	return [3]terms.Key{{Space: 2, Hi: position, Lo: 1}, {Space: 2, Hi: position, Lo: 1 << 63}, {Space: 2, Hi: position}}
}

// tally holds the expected last number of each colliding key.
type tally [3]terms.Seq

func (y *tally) take(t *testing.T, n *node) {
	t.Helper()
	for round := range 5 {
		for i, k := range collidingKeys() {
			count := uint32(1 + i + round)
			if r := n.take(t, k, count); r.First != y[i]+1 || r.GapTo != 0 {
				t.Fatalf("twin %d: %+v follows %d", i, r, y[i])
			}
			y[i] += terms.Seq(count)
		}
	}
	y.read(t, n)
}

func (y *tally) read(t *testing.T, n *node) {
	t.Helper()
	for i, k := range collidingKeys() {
		n.wantCurrent(t, k, y[i])
	}
}

// The counters must stay separate across reservations, a process crash, idle eviction and a planned
// handover.
func TestCollidingNamesKeepSeparateCounters(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		var y tally
		a := r.boot("a1", idleAfter(time.Minute))
		r.store.Assign("a1")
		settle()
		y.take(t, a)
		for i, k := range collidingKeys() {
			res, err := a.Local().AllocOne(context.Background(), k, 2, rid(1)) // All three keys use the same request ID.
			if err != nil || res.Replayed || res.First != y[i]+1 {
				t.Fatalf("twin %d: %+v, %v", i, res, err)
			}
			y[i] += 2
		}
		a.Kill()
		a = r.boot("a1", idleAfter(time.Minute))
		y.take(t, a)

		time.Sleep(5 * time.Minute)
		for i, k := range collidingKeys() {
			if a.holds(k) {
				t.Errorf("twin %d is still held", i)
			}
			wantReleased(t, r, k, y[i])
		}
		y.read(t, a)
		if res := a.take(t, collidingKeys()[1], 1); res.First != y[1]+1 {
			t.Errorf("%+v follows %d", res, y[1])
		}
		y[1]++
		y.read(t, a)
		y.take(t, a)

		b := r.boot("b1", idleAfter(time.Minute))
		r.store.Move("b1", allSections...)
		settle()
		y.take(t, b)
		for i, k := range collidingKeys() {
			if res, err := b.Local().AllocOne(context.Background(), k, 2, rid(1)); err != nil || !res.Replayed || res.First >= y[i] {
				t.Errorf("twin %d, by its first id: %+v, %v", i, res, err)
			}
		}
	})
}

func TestCollidingNamesReportSeparateGapsAfterMachineLoss(t *testing.T) {
	inRig(t, auto, func(r *rig) {
		var y tally
		a := r.boot("a1")
		y.take(t, a)
		bounds := [3]terms.Seq{}
		for i, k := range collidingKeys() {
			bounds[i] = r.store.Record(k).Bound
		}
		a.Kill()
		b := r.boot("b1")
		time.Sleep(3 * time.Second)
		for i, k := range collidingKeys() {
			if res := b.take(t, k, 1); res.First != bounds[i]+1 || res.GapTo != bounds[i] || res.GapFrom > y[i]+1 {
				t.Errorf("twin %d, which had %d of %d: %+v", i, y[i], bounds[i], res)
			}
		}
	})
}

func TestMigrationSavesLastNumberOfEachNameWithCollidingHash(t *testing.T) {
	inRig(t, storetest.Config{}, func(r *rig) {
		var y tally
		a, _ := bootPair(r)
		y.take(t, a)
		at := collidingKeys()[0].Position()
		p := r.store.Freeze(sets.Range{Space: 2, Lo: at, Last: at})
		settle()
		if p.Waiting() != 0 {
			t.Fatal("not vacated")
		}
		for i, k := range collidingKeys() {
			wantReleased(t, r, k, y[i])
		}
	})
}
