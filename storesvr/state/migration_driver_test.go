package state_test

import (
	"fmt"
	"maps"
	"slices"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
	. "github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

type chunkID struct {
	move sets.MoveID
	part sets.Part
}

type inFlightCommand struct {
	set string
	c   Command
}

func (w *moveWorld) startMove() {
	from, to := "a", "b"
	if w.intn(2) == 0 {
		from, to = to, from
	}
	lo := terms.Position(w.intn(4)) * terms.BlockSize
	w.apply("a", StartMove{From: from, To: to, Ranges: []sets.Range{{Space: 1, Lo: lo, Last: lo + terms.BlockSize*terms.Position(1+w.intn(2)) - 1}}})
	for range 1 + w.intn(2) {
		if w.intn(40) == 0 {
			w.apply("a", AbortMove{Move: w.dir.Meta.Directory.LastMove, Reason: "r"})
		}
	}
}

// resolve simulates a timeout in a migration's target Set, which then asks the directory whether to
// commit or abort its imports.
func (w *moveWorld) resolve(set string) {
	s, d := w.sets[set], w.dir.Meta.Directory
	for _, id := range slices.Sorted(maps.Keys(s.Meta.In)) {
		in := s.Meta.In[id]
		if in.Phase != InImporting {
			continue
		}
		switch d.Verdict(id, in.Part) {
		case sets.VerdictCommitted:
			w.apply(set, Activate{Move: id, Part: in.Part, Published: d.Published})
		case sets.VerdictOver:
			w.forgotten++
			if s != w.dir {
				w.apply(set, PutMap{Published: d.Published})
			}
			fallthrough
		case sets.VerdictAborted:
			if r := w.apply(set, Discard{Move: id, Part: in.Part}); r.Refusal != OK {
				w.violated("set %s does not discard %+v: %v", set, *in, r.Refusal)
			}
		}
	}
}

// abandonTarget ends a migration without the target Set's acknowledgment. Half of the time, it then
// runs more migrations until the directory drops the abandoned one from its history.
func (w *moveWorld) abandonTarget(m sets.Move) {
	w.post(m.From, Thaw{Move: m.ID, Part: m.Part, Forced: true})
	if out := w.sets[m.From].Meta.Out[m.ID]; out == nil || out.Part != m.Part || out.Phase != OutThawed {
		return
	}
	if w.apply("a", EndPart{Move: m.ID, Part: m.Part}).Refusal == OK {
		w.givenUp++
	}
	for range w.intn(2) * 4 * sets.EndedMax {
		if _, listed := w.dir.Meta.Directory.Move(m.ID); !listed {
			break
		}
		w.startMove()
		w.apply("a", AbortMove{Move: w.dir.Meta.Directory.LastMove, Reason: "r"})
	}
}

// post sends a command over an unreliable network, which may delay, duplicate or drop it.
func (w *moveWorld) post(set string, c Command) Reply {
	if w.intn(4) == 0 && len(w.flight) < 24 {
		w.flight = append(w.flight, inFlightCommand{set, c})
	}
	if w.intn(8) == 0 {
		return Reply{Refusal: RefusedInvalid} // the command is lost
	}
	r := w.apply(set, c)
	if w.intn(8) == 0 {
		return Reply{Refusal: RefusedInvalid} // the reply is lost
	}
	return r
}

func (w *moveWorld) deliver() {
	if len(w.flight) == 0 {
		return
	}
	i := w.intn(len(w.flight))
	p := w.flight[i]
	if w.intn(3) > 0 {
		w.flight = slices.Delete(w.flight, i, i+1)
	}
	w.apply(p.set, p.c)
}

func (w *moveWorld) export(set string, r sets.Range) (out []KeyedRecord) {
	s := w.sets[set]
	s.Keys.(*MapKeys).Each(func(k terms.Key, rec Record) bool {
		if r.Contains(k.Space, k.Position()) {
			out = append(out, Effective(s, k, rec, s.Keys.Gaps(k)))
		}
		return true
	})
	return out
}

func (w *moveWorld) digest(records []KeyedRecord) uint64 {
	if w.lax {
		for i := range records {
			records[i] = KeyedRecord{Key: records[i].Key, Floor: records[i].Floor, Bound: records[i].Floor}
		}
	}
	return codec.Digest(records)
}

// drive takes the next step of a random migration, using only the replicated state of the Sets.
func (w *moveWorld) drive() {
	d := w.dir.Meta.Directory
	var running []sets.Move
	for _, m := range d.Moves {
		if !m.Over() {
			running = append(running, m)
		}
	}
	if len(running) == 0 || w.intn(10) == 0 {
		for _, name := range w.names {
			w.post(name, EndMove{Move: d.EndedThrough()})
			if name != "a" {
				w.post(name, PutMap{Published: d.Published})
			}
		}
	}
	if len(running) == 0 {
		return
	}
	m := running[w.intn(len(running))]
	switch m.PartState {
	case sets.PartNone:
		next := m.Left()[0]
		next.Last = min(next.Last, next.Lo+terms.BlockSize-1)
		w.apply("a", OpenPart{Move: m.ID, Part: m.Part + 1, Range: next})
	case sets.PartOpen:
		w.driveOpen(m)
	case sets.PartCommitted:
		w.post(m.To, Activate{Move: m.ID, Part: m.Part, Published: d.Published})
		w.post(m.From, Drop{Move: m.ID, Part: m.Part, Published: d.Published})
		in, out := w.sets[m.To].Meta.In[m.ID], w.sets[m.From].Meta.Out[m.ID]
		if in.Phase == InActive && out.Phase == OutGone {
			w.apply("a", EndPart{Move: m.ID, Part: m.Part})
			w.moved++
		}
	case sets.PartAborted:
		if m.State == sets.MoveAborting && w.intn(2) == 0 {
			w.abandonTarget(m)
			return
		}
		w.post(m.To, Discard{Move: m.ID, Part: m.Part})
		w.post(m.From, Thaw{Move: m.ID, Part: m.Part, Forced: true})
		in, out := w.sets[m.To].Meta.In[m.ID], w.sets[m.From].Meta.Out[m.ID]
		if in != nil && in.Part == m.Part && in.Phase == InDiscarded && out != nil && out.Part == m.Part && out.Phase == OutThawed {
			w.apply("a", EndPart{Move: m.ID, Part: m.Part})
		}
	}
}

func (w *moveWorld) driveOpen(m sets.Move) {
	from, to := w.sets[m.From], w.sets[m.To]
	o, in := from.Meta.Out[m.ID], to.Meta.In[m.ID]
	id, p, r := m.ID, m.Part, m.PartRange
	atHand := o != nil && o.Part == p
	importIsRefused := func() bool {
		trial := &State{Meta: to.Meta.Clone(), Keys: NewMapKeys()}
		return trial.Apply(1, w.importOf(&m, nil)).Refusal == RefusedInvalid
	}
	switch {
	case w.tables && importIsRefused():
		w.apply("a", AbortPart{Move: id, Part: p, Reason: "r"})
	case in == nil || in.Part != p || !atHand && w.intn(2) == 0:
		w.post(m.To, w.importOf(&m, w.export(m.From, r)))
	case w.early && w.intn(4) == 0:
		w.post(m.To, Activate{Move: id, Part: p})
	case !atHand:
		if w.intn(3) == 0 {
			w.touch(m.From, r)
		}
		w.post(m.From, Freeze{Move: id, Part: p, Range: r, To: m.To})
	case o.Phase == OutThawed || w.intn(80) == 0:
		w.apply("a", AbortPart{Move: id, Part: p, Reason: "r"})
	case len(o.Waiting) > 0 && !from.Bugs.SealWhileWaiting:
	case o.Phase != OutSealed && w.intn(3) == 0:
		w.post(m.From, Seal{Move: id, Part: p})
	default:
		src := w.export(m.From, r)
		if w.digest(src) != w.digest(w.export(m.To, r)) || from.UntouchedUnlessExempt(r.Space) > to.UntouchedUnlessExempt(r.Space) && !to.Bugs.ForgetUntouched {
			w.post(m.To, w.importOf(&m, src))
			// The source's records no longer change, so the copy must match after a few retries.
			if w.differs[chunkID{id, p}]++; w.differs[chunkID{id, p}] > 20 {
				w.violated("part %d of move %d: the sets never agree: %+v and %+v", p, id, src, w.export(m.To, r))
			}
			return
		}
		w.post(m.From, Seal{Move: id, Part: p})
		if w.intn(8) == 0 {
			w.die(m.From)
			w.settleAll(m.From)
		}
		if w.intn(2) == 0 {
			if o := from.Meta.Out[id]; o.Phase == OutSealed {
				w.apply("a", CommitPart{Move: id, Part: p})
			}
		}
	}
}

func (w *moveWorld) importOf(m *sets.Move, records []KeyedRecord) Import {
	return Import{
		Move: m.ID, Part: m.Part, Range: m.PartRange, From: m.From, Records: records,
		Untouched: w.sets[m.From].UntouchedUnlessExempt(m.PartRange.Space), Exempt: w.sets[m.From].Recovery.Exempt,
	}
}

func (w *moveWorld) stuckImports() (out []string) {
	for _, name := range w.names {
		w.resolve(name)
		for id, in := range w.sets[name].Meta.In {
			if m, listed := w.dir.Meta.Directory.Move(id); in.Phase == InImporting && (!listed || m.Over()) {
				out = append(out, fmt.Sprintf("set %s: %+v", name, *in))
			}
		}
	}
	return out
}
