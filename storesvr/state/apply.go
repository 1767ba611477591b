package state

import (
	"maps"
	"slices"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
)

// Limits on the fields of the Genesis (bootstrap) command.
const (
	SectionsMax  = 1 << 16
	textBytesMax = 1 << 10
)

// Apply executes one command at the given Raft index, which must increase from call to call. If the
// command changes the routing, the route table's version increases to at least that index.
func (s *State) Apply(index uint64, c Command) (rep Reply) {
	rep.Refusal = RefusedNotBootstrapped
	_, bootstraps := c.(Genesis)
	if bootstraps || s.Meta.Genesis.Sections != 0 {
		rep.Refusal = c.apply(s, max(index, s.Meta.RouteVersion+1), &rep)
	}
	s.Applied = index
	if s.checksInvariants() {
		s.assertSections(c)
	}
	return rep
}

func (g Genesis) apply(s *State, index uint64, _ *Reply) Refusal {
	if s.Meta.Genesis.Sections != 0 {
		return RefusedBootstrapped
	}
	if !validGenesis(&g) {
		return RefusedInvalid
	}
	g.Spaces, g.Ranges = slices.Clone(g.Spaces), slices.Clone(g.Ranges)
	s.Meta = Meta{
		Genesis:      g,
		Sections:     make([]SectionState, g.Sections),
		Sessions:     map[terms.SessionID]*SessionState{},
		Stores:       map[string]StoreNode{},
		Draining:     map[string]bool{},
		RouteVersion: index,
		Closed:       g.Closed,
		Lease:        g.Lease,
		LeaseMax:     g.Lease,
	}
	s.Meta.BootstrapSets()
	return OK
}

// BootstrapSets initializes the Set's key ranges, migration state and directory from its bootstrap
// command, m.Genesis.
func (m *Meta) BootstrapSets() {
	m.Ranges = m.Genesis.Ranges
	m.Out, m.In = map[sets.MoveID]*Outgoing{}, map[sets.MoveID]*Incoming{}
	if m.Genesis.Directory {
		m.Directory = sets.NewDirectory(m.Genesis.Set, m.Genesis.Spaces)
		m.Published = m.Directory.Published
	}
}

func validGenesis(g *Genesis) bool {
	if !validText(g.Cluster) || !validText(g.ClusterID) || !validText(g.Set) ||
		g.Sections == 0 || g.Sections > SectionsMax ||
		sets.CheckSpaces(g.Spaces) != nil ||
		len(g.BootstrapID) > textBytesMax || len(g.Key) > textBytesMax || len(g.Closed) > textBytesMax || g.Lease < 0 || g.Lease > maxLeaseDuration {
		return false
	}
	// The cluster's first Set must start out owning all keys. A newly added Set must own none.
	if g.Directory {
		return slices.Equal(g.Ranges, sets.WholeSpaces(g.Spaces))
	}
	if g.Closed == "" {
		return len(g.Ranges) == 0
	}
	// A Set that replaces a lost one starts with the lost Set's key ranges, and is closed
	// until it is restored.
	return sets.IsNormal(g.Ranges) && !slices.ContainsFunc(g.Ranges, func(r sets.Range) bool { return !sets.CoverAll(sets.WholeSpaces(g.Spaces), r) })
}

func validText(t string) bool { return t != "" && len(t) <= textBytesMax }

func (c PutStore) apply(s *State, index uint64, _ *Reply) Refusal {
	m, n := &s.Meta, c.Node
	if !validText(n.ID) {
		return RefusedInvalid
	}
	if old, ok := m.Stores[n.ID]; ok && old == n {
		return OK
	}
	m.Stores[n.ID] = n
	m.RouteVersion = index
	return OK
}

func (c DropStore) apply(s *State, index uint64, _ *Reply) Refusal {
	if _, ok := s.Stores[c.ID]; ok {
		delete(s.Stores, c.ID)
		s.RouteVersion = index
	}
	return OK
}

func (c SetDraining) apply(s *State, _ uint64, _ *Reply) Refusal {
	if !validText(c.Node) {
		return RefusedInvalid
	}
	if c.Draining {
		s.Draining[c.Node] = true
	} else {
		delete(s.Draining, c.Node)
	}
	return OK
}

// apply executes an AllocSvr's operations in order. The batch as a whole must pass admitBatch, and
// each operation on reserved numbers must pass its section's fence. Those of exact spaces need no
// owner, because the replicas issue the numbers themselves.
//
// If a reported counter contradicts its record, the batch cannot go on to release that key's
// section or range. That would make the stored floor final, and the next owner could repeat
// numbers.
func (b Batch) apply(s *State, index uint64, rep *Reply) Refusal {
	if !s.Bugs.TrustOldStore && s.isStale(b.Session, b.Incarnation, b.Acked) {
		return s.closeAsStale(index, b.Session, b.Acked, rep)
	}
	fenced := s.admitBatch(&b)
	if fenced != OK {
		return fenced
	}
	results := make([]OpResult, len(b.Ops))
	// The keys for which this batch reported a counter that contradicts the record, and their sections.
	var contradicted []terms.Key
	var contradictedIn map[terms.Section]bool
	allocated := false
	for i := range b.Ops {
		op := &b.Ops[i]
		if op.Kind == OpVacate {
			results[i].Refusal = s.Out.vacateUnless(contradicted, b.Session, op)
			continue
		}
		sec, ok := s.sectionOf(op)
		if !ok {
			results[i].Refusal = RefusedInvalid
			continue
		}
		switch op.Kind {
		case OpAlloc:
			results[i] = s.alloc(sec, op)
			allocated = true
			continue
		case OpAdvanceExact:
			results[i] = s.advanceExact(b.Session, sec, op)
			continue
		}
		st := &s.Sections[sec]
		if refusal := st.admit(b.Session, op.Epoch); refusal != OK && !s.Bugs.SkipEpochFence {
			results[i] = OpResult{Refusal: refusal, SectionEpoch: st.Epoch}
			continue
		}
		switch {
		case op.Kind.onParcel():
			results[i] = s.takeParcel(index, b.Session, sec, op)
		case st.Packed:
			results[i].Refusal = RefusedHeld
		case op.Kind == OpTakeOver:
			results[i].Refusal = s.takeOver(sec, op)
		case op.Kind == OpPack:
			results[i].Refusal = s.pack(sec, op)
		case op.Kind == OpRelease && contradictedIn[sec]:
			results[i].Refusal = RefusedCur
		case op.Kind == OpRelease && op.Keys > 0:
			results[i] = s.handOver(index, b.Session, sec, op)
		case op.Kind == OpRelease:
			s.release(index, sec, op.Next)
		default:
			results[i] = s.changeKey(b.Session, sec, *op)
			if op.Kind != OpReserve && results[i].Refusal == RefusedCur {
				contradicted = append(contradicted, op.Key)
				if contradictedIn == nil {
					contradictedIn = map[terms.Section]bool{}
				}
				contradictedIn[sec] = true
			}
		}
		results[i].SectionEpoch = s.Meta.Sections[sec].Epoch
	}
	rep.Results, rep.Detail = results, s.Meta.Closed
	if allocated {
		rep.RequestsSinceMS = s.RequestsSinceMS()
	}
	return OK
}

// changeKey applies an owner's operation on one key, which has passed the fence.
func (s *State) changeKey(session terms.SessionID, sec terms.Section, op Op) OpResult {
	if inherited := s.Sections[sec].Inherited; inherited != 0 {
		op.Epoch = inherited
	}
	switch op.Kind {
	case OpReserve:
		return s.reserve(sec, &op)
	case OpReleaseKey:
		return s.releaseKey(session, &op)
	}
	return s.advance(session, sec, &op)
}

func (m *Meta) sectionOf(op *Op) (terms.Section, bool) {
	switch op.Kind {
	case OpReserve, OpReleaseKey, OpAdvance, OpAlloc, OpAdvanceExact:
		return op.Key.Section(m.Genesis.Sections), m.validKey(op.Key)
	case OpRelease, OpPack, OpFetch, OpSpill, OpAccept, OpDecline, OpTakeOver:
		return op.Section, int(op.Section) < len(m.Sections)
	}
	return 0, false
}

func (m *Meta) validKey(k terms.Key) bool {
	spaces := m.Spaces()
	for i := range spaces {
		if spaces[i].ID == k.Space {
			return spaces[i].Has(k)
		}
	}
	return false
}

// Clone returns a copy of the metadata that later calls to Apply do not affect.
func (m *Meta) Clone() Meta {
	c := *m
	c.Genesis.Spaces = slices.Clone(m.Genesis.Spaces)
	c.Sections = slices.Clone(m.Sections)
	for i := range c.Sections {
		c.Sections[i].Unclean = slices.Clone(c.Sections[i].Unclean)
	}
	c.Sessions = maps.Clone(m.Sessions)
	for id, ses := range c.Sessions {
		ses := *ses
		c.Sessions[id] = &ses
	}
	c.Stores = maps.Clone(m.Stores)
	c.Draining = maps.Clone(m.Draining)
	if m.Directory != nil {
		c.Directory = m.Directory.Clone()
	}
	// Migration entries are immutable, so a shallow copy is enough.
	c.Out, c.In = maps.Clone(m.Out), maps.Clone(m.In)
	c.Parcels = maps.Clone(m.Parcels)
	c.Requests, c.Generated, c.Evicted = m.Requests.Clone(), m.Generated.Clone(), m.Evicted.Clone()
	return c
}
