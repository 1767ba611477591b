package sections

import "slices"

// The stores recognize a stale copy of an arena by a batch that it does not know. In other spaces the
// sweep follows every number with a batch. A resident space may send none for hours, so the sweep sends
// an empty one after numbers were issued.

// witness is the state after the last sweep that found new numbers.
type witness struct {
	taken uint64
	// batchesDue is the count of committed batches that includes one after those numbers.
	batchesDue uint64
}

// witnessNumbers has a batch committed if numbers were issued since its last call.
func (t *Table) witnessNumbers(w *witness) {
	if !slices.ContainsFunc(t.Spaces().byID, func(sp servedSpace) bool { return sp.resident }) {
		return
	}
	var taken uint64
	for i := range t.sections {
		taken += t.sections[i].Taken()
	}
	batches := t.cfg.Queue.Stats().Batches
	if taken != w.taken {
		*w = witness{taken: taken, batchesDue: batches + 1}
	}
	if batches < w.batchesDue {
		t.cfg.Queue.SendBatch()
	}
}
