package arena

import (
	"slices"
	"testing"

	"github.com/seqsvr/seqsvr/allocsvr/arena/region"
	"github.com/seqsvr/seqsvr/internal/terms"
)

func TestCellWithAGapIssuesNothingWithoutIt(t *testing.T) {
	for _, tc := range []struct{ from, floor, bound, wantBound terms.Seq }{
		{1, 1, 2, 2},
		{58, 10_000, 20_000, 10_255},
		{1, 1<<40 - 1, 1 << 40, 1 << 40},
		{terms.MaxSeq - 9, terms.MaxSeq - 1, terms.MaxSeq, terms.MaxSeq},
	} {
		o := testOptions(region.NewHeap("heap", 0))
		a := openArena(t, o)
		ensure(t, a, uid(0)).SetGap(tc.from, tc.floor, tc.bound)
		_ = a.Close(false)
		c := ensure(t, reopen(t, o), uid(0))
		wantCell(t, c, 0, 0, false)
		if _, _, r := c.Take(1); r != TakeEmpty {
			t.Errorf("%+v: Take gave %v", tc, r)
		}
		from, floor, bound := c.Gap()
		if from != tc.from || floor != tc.floor || bound != tc.wantBound {
			t.Errorf("%+v: got %d, %d, %d", tc, from, floor, bound)
		}
		c.ReserveTake(floor, bound, 1)
		if from, _, _ := c.Gap(); from != 0 || c.SetGap(tc.from, tc.floor, tc.bound) {
			t.Errorf("%+v: the cell has its gap again after a number", tc)
		}
		wantCell(t, c, floor+1, bound, false)
	}
}

func TestCellRefusesAGapThatItCannotHold(t *testing.T) {
	c := ensure(t, heapArena(t), uid(1))
	for _, tc := range [][3]terms.Seq{{0, 5, 6}, {6, 5, 7}, {1, 5, 5}, {1, 1 << 40, 1 << 41}} {
		if c.SetGap(tc[0], tc[1], tc[2]) {
			t.Errorf("%v was accepted", tc)
		}
	}
	c.SetGap(1, 5, 10)
	c.Close()
	if c.SetGap(1, 5, 10) {
		t.Error("a closed cell was reopened")
	}
	wantCell(t, c, 0, 0, true)
}

func TestCrashAtAnyWriteLeavesAWholeGapOrNone(t *testing.T) {
	for write, died := 0, true; died; write++ {
		o := testOptions(region.NewHeap("heap", 0))
		a := openArena(t, o)
		c := ensure(t, a, uid(1))
		died = crashAtWrite(a, write, func() {
			c.SetGap(3, 100, 110)
			c.ReserveTake(100, 300, 150)
		})
		_ = a.Close(false)
		c = ensure(t, reopen(t, o), uid(1))
		from, floor, reserved := c.Gap()
		cur, bound, _ := c.Load()
		got := [5]terms.Seq{from, floor, reserved, cur, bound}
		if !slices.Contains([][5]terms.Seq{{}, {3, 100, 110}, {0, 0, 0, 250, 300}}, got) {
			t.Errorf("after write %d: %v", write, got)
		}
	}
}
