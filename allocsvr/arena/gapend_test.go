package arena

import "testing"

func TestGapEndLastsUntilTheCounterIsPlaced(t *testing.T) {
	for what, c := range map[string]struct {
		change func(Cell)
		kept   bool
	}{
		"take":     {func(c Cell) { c.Take(1) }, true},
		"extend":   {func(c Cell) { c.Reserve(5, 30) }, true},
		"jump":     {func(c Cell) { c.Reserve(20, 30) }, false},
		"reload":   {func(c Cell) { c.clear(); c.markUsed(); c.ReserveTake(20, 30, 1) }, false},
		"takeover": {func(c Cell) { c.clear(); c.markUsed(); c.SetGap(6, 20, 30) }, false},
	} {
		a := heapArena(t)
		cell := ensure(t, a, uid(7))
		cell.Reserve(5, 10)
		end := a.GapEnd(uid(7))
		if a.PastGaps(uid(7), 9) {
			t.Errorf("%s: the end is known before it is set", what)
		}
		c.change(cell)
		end.Set(5)
		if a.PastGaps(uid(7), 5) != c.kept || a.PastGaps(uid(7), 4) || a.PastGaps(uid(8), 5) {
			t.Errorf("%s: want the end to be kept: %t, and only for readers of this key who are past it", what, c.kept)
		}
	}
}

func TestGapEndsKeepToTheirShareOfMemory(t *testing.T) {
	a := heapArena(t)
	most := uint64(a.opts.MaxBytes / gapEndShare / gapEndBytes)
	for id := range 2 * most {
		a.GapEnd(uid(id)).Set(0)
	}
	var known uint64
	for id := range 2 * most {
		if a.PastGaps(uid(id), 0) {
			known++
		}
	}
	if known > most || known < most*9/10 {
		t.Errorf("%d ends are known, want nearly %d", known, most)
	}
}
