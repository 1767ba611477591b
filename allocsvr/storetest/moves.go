package storetest

import (
	"fmt"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// OtherSet is the target Set of the migrations that Freeze starts.
const OtherSet = "s2"

// OtherStores holds the store addresses of OtherSet.
var OtherStores = []string{"other-store:1"}

// Part is one chunk of a key migration. A test calls its methods to perform each step of the
// migration.
type Part struct {
	s    *Store
	move sets.MoveID
	part sets.Part
	rng  sets.Range
}

func (p Part) String() string { return fmt.Sprintf("part %d of move %d", p.part, p.move) }

func (l *leader) must(c state.Command) {
	if rep := l.apply(c); rep.Refusal != state.OK {
		panic(fmt.Sprintf("storetest: %T refused: %v %s", c, rep.Refusal, rep.Detail))
	}
}

// Freeze starts migrating a range to OtherSet, and freezes it as a single chunk.
func (s *Store) Freeze(r sets.Range) Part {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.must(state.CreateSet{Name: OtherSet, Stores: OtherStores})
	s.must(state.StartMove{From: "s1", To: OtherSet, Ranges: []sets.Range{r}})
	p := Part{s: s, move: s.state.Meta.Directory.LastMove, part: 1, rng: r}
	p.freeze()
	return p
}

func (p Part) freeze() {
	p.s.must(state.OpenPart{Move: p.move, Part: p.part, Range: p.rng})
	p.s.must(state.Freeze{Move: p.move, Part: p.part, Range: p.rng, To: OtherSet})
	p.s.changed()
}

// Again aborts this migration attempt and starts a new one for the same key range. Call Part.Thaw
// first.
func (p Part) Again() Part {
	p.s.mu.Lock()
	defer p.s.mu.Unlock()
	p.s.must(state.AbortPart{Move: p.move, Part: p.part, Reason: "thawed"})
	p.s.must(state.EndPart{Move: p.move, Part: p.part})
	p.part++
	p.freeze()
	return p
}

// Thaw unblocks the migrating key range, as the leader does when a migration times out.
func (p Part) Thaw() state.Refusal {
	return p.s.Apply(state.Thaw{Move: p.move, Part: p.part}).Refusal
}

// Waiting returns the number of sessions that have not released the range yet.
func (p Part) Waiting() int {
	p.s.mu.Lock()
	defer p.s.mu.Unlock()
	return len(p.s.state.Meta.Out[p.move].Waiting)
}

// Vacate releases one key and then the whole migrating range on behalf of a node, which never sees
// the reply. It sends both operations in one batch.
func (p Part) Vacate(node string, k terms.Key, cur terms.Seq) state.Refusal {
	_, epoch := p.s.Owner(k.Section(p.s.cfg.Sections))
	p.s.mu.Lock()
	defer p.s.mu.Unlock()
	b := state.Batch{Session: p.s.sessionOf(node), Incarnation: 1, Seq: 1, Ops: []state.Op{
		{Kind: state.OpReleaseKey, Epoch: epoch, Key: k, Cur: cur}, {Kind: state.OpVacate, Move: p.move, Part: p.part},
	}}
	for _, old := range p.s.executed {
		if old.Session == b.Session {
			b.Seq = max(b.Seq, old.Seq+1)
		}
	}
	rep := p.s.apply(b)
	p.s.changed()
	return rep.Results[1].Refusal
}

// Seal advances the migration to the stage at which a timeout can no longer cancel it.
func (p Part) Seal() state.Refusal {
	return p.s.Apply(state.Seal{Move: p.move, Part: p.part}).Refusal
}

// Commit completes the migration: it assigns the key range to the target Set and deletes it from
// this Set. With quiet set to true, it does not notify the AllocSvrs.
func (p Part) Commit(quiet bool) {
	p.s.mu.Lock()
	defer p.s.mu.Unlock()
	p.s.must(state.CommitPart{Move: p.move, Part: p.part})
	p.s.must(state.Drop{Move: p.move, Part: p.part, Published: p.s.state.Meta.Directory.Published})
	p.s.must(state.EndPart{Move: p.move, Part: p.part})
	if !quiet {
		p.s.changed()
	}
}

// Back migrates a key range from the other Set into this one. With early set to true, only the
// routes change, and this Set rejects the keys until the test calls the returned function.
func (s *Store) Back(r sets.Range, early bool, records ...state.KeyedRecord) (activate func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.must(state.StartMove{From: OtherSet, To: "s1", Ranges: []sets.Range{r}})
	m := s.state.Meta.Directory.LastMove
	s.must(state.OpenPart{Move: m, Part: 1, Range: r})
	s.must(state.Import{Move: m, Part: 1, Range: r, From: OtherSet, Records: records})
	s.must(state.CommitPart{Move: m, Part: 1})
	activate = func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.activate(m)
	}
	if early {
		s.changed()
		return activate
	}
	s.activate(m)
	return nil
}

func (l *leader) activate(m sets.MoveID) {
	l.must(state.Activate{Move: m, Part: 1, Published: l.state.Meta.Directory.Published})
	l.must(state.EndPart{Move: m, Part: 1})
	l.changed()
}

func (l *leader) frozen() (all []*seqpb.FrozenRange) {
	for id := sets.MoveID(1); l.state.Meta.Directory != nil && id <= l.state.Meta.Directory.LastMove; id++ {
		o := l.state.Meta.Out[id]
		if o == nil || o.Phase != state.OutFrozen && o.Phase != state.OutSealed {
			continue
		}
		all = append(all, &seqpb.FrozenRange{Move: uint64(o.Move), Part: uint32(o.Part), Range: o.Range.Message()})
	}
	return all
}

func (l *leader) otherSets(own *seqpb.SetRoutes, p *sets.Published) []*seqpb.SetRoutes {
	all := make([]*seqpb.SetRoutes, 0, len(p.Sets))
	for _, info := range p.Sets {
		set := own
		if info.Name != own.Name {
			set = &seqpb.SetRoutes{Name: info.Name, Stores: info.Stores}
		}
		for _, r := range p.Map.Owned(info.Name) {
			set.Ranges = append(set.Ranges, r.Message())
		}
		all = append(all, set)
	}
	return all
}

// Export returns a key's record as it would be sent to the target Set of a migration.
func (s *Store) Export(k terms.Key) state.KeyedRecord {
	s.mu.Lock()
	defer s.mu.Unlock()
	rec, _ := s.state.Keys.Get(k)
	return state.Effective(s.state, k, rec, s.state.Keys.Gaps(k))
}
