package state_test

import (
	"maps"

	"github.com/seqsvr/seqsvr/internal/terms"
	. "github.com/seqsvr/seqsvr/storesvr/state"
)

func (w *world) disaster() {
	switch w.intn(12) {
	case 0, 1, 2:
		w.stores = append(w.stores, storeCopy{w.s.Keys.(*MapKeys).Clone(), w.s.Meta.Clone()})
	case 3, 4, 5:
		n := w.nodes[w.intn(len(w.nodes))]
		w.arenas = append(w.arenas, arenaCopy{n, n.arena.clone()})
	case 6, 7:
		w.restoreOldArena()
	case 8:
		w.restoreOldStores()
	case 9:
		w.closeSet()
	default:
		w.reopen()
	}
}

func (a arena) clone() arena {
	sections, cells := map[terms.Section]*holding{}, map[terms.Key]*cell{}
	for sec, h := range a.sections {
		h := *h
		sections[sec] = &h
	}
	for k, c := range a.cells {
		c := *c
		cells[k] = &c
	}
	a.sections, a.cells = sections, cells
	return a
}

// restoreOldArena restarts an AllocSvr from an old copy of its shared memory. It uses only copies
// that the stores can recognize as old, because they have applied a newer batch.
func (w *world) restoreOldArena() {
	if len(w.arenas) == 0 {
		return
	}
	old := w.arenas[w.intn(len(w.arenas))]
	n := old.of
	ses := w.s.Meta.Sessions[old.session]
	if ses == nil || old.session != n.arena.session || old.sent == 0 || ses.LastBatch <= old.sent || ses.Acted > old.incarnation {
		return
	}
	n.alive, n.leased, n.arena = false, false, old.clone()
	w.start(n)
}

// restoreOldStores rolls the stores back to an old copy of their state. The Set is then taken out
// of service, either because an AllocSvr notices the rollback or by the simulated operator.
func (w *world) restoreOldStores() {
	if len(w.stores) == 0 {
		return
	}
	old := w.stores[w.intn(len(w.stores))]
	w.s.Keys, w.s.Meta, w.rewound = old.keys.Clone(), old.meta.Clone(), true
	for _, n := range w.nodes {
		ses := w.s.Meta.Sessions[n.arena.session]
		if n.arena.session > w.s.Meta.NextSession && n.arena.acked > 0 || ses != nil && n.arena.acked > ses.LastBatch {
			n.alive, n.leased = false, false
			w.start(n)
			return
		}
	}
	w.closeSet()
}

func (w *world) closeSet() {
	w.mayLose(worldStepMax)
	w.apply(Close{Reason: "r"})
}

func (w *world) mayLose(numbers terms.Seq) {
	for _, h := range w.seen {
		h.excusable += numbers
	}
}

// reopen expires all old leases, and returns the Set to service with every counter increased past
// the numbers already issued.
func (w *world) reopen() {
	if w.s.Meta.Closed == "" {
		return
	}
	for _, n := range w.nodes {
		n.leased = n.leased && w.s.Meta.Sessions[n.arena.session] != nil && w.sessionMatches(n)
	}
	margin := terms.Seq(0)
	for k, h := range w.seen {
		if v := w.s.Value(k); h.last > v {
			margin = max(margin, h.last-v)
		}
	}
	margin += terms.Seq(w.intn(3))
	w.mayLose(margin + worldStepMax)
	before := maps.Clone(w.values())
	w.apply(Reopen{Margin: margin})
	for k, v := range w.values() {
		if v < before[k]+margin && !w.s.Bugs.ForgetMargin {
			w.violated("key %v read as %d, and reads as %d after a margin of %d", k, before[k], v, margin)
		}
	}
}

func (w *world) values() map[terms.Key]terms.Seq {
	out := map[terms.Key]terms.Seq{}
	for _, k := range w.keys {
		out[k] = w.s.Value(k)
	}
	return out
}
