package state_test

import (
	"slices"
	"testing"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/sets"
	. "github.com/seqsvr/seqsvr/storesvr/state"
)

// These are the IDs of terms.DefaultSpaces.
const uidSpace, nameSpace terms.SpaceID = 1, 2

// restoredSet is a Set that owns nothing unless it is the first.
type restoredSet struct{ *State }

func newRestoredSet(name string) restoredSet {
	s := restoredSet{New(NewMapKeys())}
	g := Genesis{Cluster: "c", ClusterID: "id", Set: name, Sections: 1, Spaces: terms.DefaultSpaces()}
	if name == "s1" {
		g = g.OwningAll()
	}
	s.apply(g)
	return s
}

func (s restoredSet) apply(c Command) Reply { return s.Apply(s.Applied+1, c) }

func (s restoredSet) restore(margin terms.Seq, exempt ...terms.SpaceID) {
	s.apply(Close{Reason: "r"})
	reopen := Reopen{Margin: margin}
	if exempt != nil {
		reopen.Exempt = &exempt
	}
	s.apply(reopen)
}

func TestExemptSpaceGetsNoMarginUntilARestoreWithoutIt(t *testing.T) {
	s := newRestoredSet("s1")
	used, unused := terms.Key{Space: uidSpace, Hi: 1}, terms.Key{Space: uidSpace, Hi: 2}
	other, otherUnused := terms.Key{Space: nameSpace, Hi: 1, Lo: 1}, terms.Key{Space: nameSpace, Hi: 2, Lo: 1}
	for _, k := range []terms.Key{used, other} {
		s.Keys.Put(k, Record{Floor: 60, Bound: 60})
	}
	expect := func(when string, want ...terms.Seq) {
		t.Helper()
		got := []terms.Seq{s.Value(used), s.Value(unused), s.Value(other), s.Value(otherUnused)}
		rec, _ := s.Keys.Get(used)
		if !slices.Equal(got, want) || s.MostIssuedIn(uidSpace, rec) != want[0] || s.UntouchedIn(uidSpace) != want[1] {
			t.Errorf("%s: %v, want %v", when, got, want)
		}
		if hasGap := len(s.Gaps(used))+len(s.Gaps(unused)) > 0; hasGap != (want[1] > 0) {
			t.Errorf("%s: the gaps are %v and %v", when, s.Gaps(used), s.Gaps(unused))
		}
	}
	s.restore(1000, uidSpace)
	expect("with a file", 60, 0, 1060, 1000)
	s.restore(100, uidSpace)
	expect("with a file again", 60, 0, 1160, 1100)
	s.restore(10)
	expect("without a file", 1170, 1110, 1170, 1110)
	s.restore(1, uidSpace)
	expect("with a file after a margin", 60, 0, 1171, 1111)
}

func TestImportIntoAnExemptSpaceStartsAtItsValueAndCountsAsGrowth(t *testing.T) {
	s, key := newRestoredSet("s1"), terms.Key{Space: uidSpace, Hi: 42}
	s.restore(1000, uidSpace)
	var grown uint64
	s.OnCreate = func(by uint64) { grown = by }
	session := s.apply(Register{Node: "a1", Addr: "a1:7100"}).Session.ID
	s.apply(Assign{Assignments: []Assignment{{To: session}}})
	op := Op{Kind: OpAdvance, Key: key, Epoch: s.Sections[0].Epoch, To: 57, Issued: true}
	s.apply(Batch{Session: session, Incarnation: 1, Seq: 1, Ops: []Op{op}})
	if s.Value(key) != 57 || len(s.Gaps(key)) > 0 || grown != 57 {
		t.Errorf("the key is at %d with the gaps %v, and grew by %d", s.Value(key), s.Gaps(key), grown)
	}
}

func TestMigrationNeverLowersTheStartOfUnusedKeys(t *testing.T) {
	exempt := []terms.SpaceID{uidSpace}
	for name, c := range map[string]struct {
		targetMargin terms.Seq
		targetExempt []terms.SpaceID
		// chunk is the space of the chunk, and the other two fields describe its source.
		chunk        terms.SpaceID
		sourceMargin terms.Seq
		sourceExempt []terms.SpaceID
		refused      bool
		// want has the starts of unused uids and names. before has them as cluster version 11 replays the chunk.
		want, before [2]terms.Seq
	}{
		"into a healthy Set":           {chunk: uidSpace, sourceMargin: 100, want: [2]terms.Seq{100, 0}, before: [2]terms.Seq{100, 100}},
		"into a new Set":               {chunk: uidSpace, sourceMargin: 100, sourceExempt: exempt, before: [2]terms.Seq{0, 100}},
		"another space into a new Set": {chunk: nameSpace, sourceMargin: 100, sourceExempt: exempt, want: [2]terms.Seq{0, 100}, before: [2]terms.Seq{0, 100}},
		"into a Set with a margin": {
			targetMargin: 5, chunk: uidSpace, sourceMargin: 100, sourceExempt: exempt, want: [2]terms.Seq{100, 5}, before: [2]terms.Seq{100, 100},
		},
		"between exempt Sets": {
			targetMargin: 5, targetExempt: exempt, chunk: uidSpace, sourceMargin: 100, sourceExempt: exempt, want: [2]terms.Seq{0, 5}, before: [2]terms.Seq{0, 100},
		},
		"from a Set without a restore": {targetMargin: 5, targetExempt: exempt, chunk: uidSpace, want: [2]terms.Seq{0, 5}, before: [2]terms.Seq{0, 5}},
		"from a Set with a margin": {
			targetMargin: 5, targetExempt: exempt, chunk: uidSpace, sourceMargin: 100, refused: true, want: [2]terms.Seq{0, 5}, before: [2]terms.Seq{0, 5},
		},
		"another space from such a Set": {
			targetMargin: 5, targetExempt: exempt, chunk: nameSpace, sourceMargin: 100, want: [2]terms.Seq{0, 100}, before: [2]terms.Seq{0, 100},
		},
	} {
		t.Run(name, func(t *testing.T) {
			space := terms.DefaultSpaces()[c.chunk-1]
			move := sets.UnusedMove{
				Source: sets.UnusedStart{Untouched: c.sourceMargin, Exempt: slices.Contains(c.sourceExempt, c.chunk)},
				Target: sets.UnusedStart{Untouched: c.targetMargin, Exempt: slices.Contains(c.targetExempt, c.chunk)},
			}
			_, refused := move.Check(space)
			if start := move.Target.After(move.Source).Value(); refused != c.refused || start != c.want[c.chunk-1] {
				t.Errorf("the prediction is a start at %d, and refused %t", start, refused)
			}
			for version, want := range map[uint32][2]terms.Seq{11: c.before, MaxVersion: c.want} {
				s := newRestoredSet("s2")
				if s.apply(SetVersion{Version: version}); c.targetMargin > 0 {
					s.restore(c.targetMargin, c.targetExempt...)
				}
				rep := s.apply(Import{Move: 1, Part: 1, Range: sets.Whole(space), From: "s1", Untouched: c.sourceMargin, Exempt: c.sourceExempt})
				if got := [2]terms.Seq{s.UntouchedIn(uidSpace), s.UntouchedIn(nameSpace)}; (rep.Refusal != OK) != c.refused || got != want {
					t.Errorf("version %d: %v; unused keys start at %v", version, rep.Refusal, got)
				}
			}
		})
	}
}

func TestInheritedMarginsStayApartThroughMigrationsAndRestores(t *testing.T) {
	const laterSpace = nameSpace + 1
	s, move := newRestoredSet("s2"), sets.MoveID(0)
	s.apply(SetVersion{Version: MaxVersion})
	receive := func(space terms.SpaceID, untouched terms.Seq) {
		move++
		s.apply(Import{Move: move, Part: 1, Range: sets.Range{Space: space, Lo: terms.Position(move), Last: terms.Position(move)}, From: "s1", Untouched: untouched})
	}
	expect := func(want ...terms.Seq) {
		t.Helper()
		got := []terms.Seq{s.Value(terms.Key{Space: uidSpace}), s.UntouchedIn(nameSpace), s.UntouchedIn(laterSpace)}
		if err := Check(s.State); err != nil || !slices.Equal(got, want) || s.Untouched != slices.Max(want) {
			t.Errorf("unused keys start at %v and at most at %d, want %v: %v", got, s.Untouched, want, err)
		}
	}
	receive(uidSpace, 100)
	receive(nameSpace, 30)
	expect(100, 30, 0)
	s.restore(5)
	expect(105, 35, 5)
	receive(nameSpace, 400)
	receive(uidSpace, 7)
	expect(105, 400, 5)
}

// takeFromTable prepares a closed Set for an exemption, as a recovery with a complete file does. It
// returns false if the recovery would refuse.
func (w *moveWorld) takeFromTable(s *State) bool {
	for _, in := range s.In {
		if in.Phase == InImporting {
			return false
		}
	}
	for _, k := range append(w.keys, neverServed) {
		rec, known := s.Keys.Get(k)
		switch {
		case !s.Owns(k):
		case known:
			kr := Effective(s, k, rec, s.Keys.Gaps(k))
			gap := len(kr.Gaps) > 0 && kr.Gaps[len(kr.Gaps)-1].To == kr.Floor
			s.Keys.PutGaps(k, kr.Gaps)
			s.Keys.Put(k, Record{Floor: kr.Floor, Bound: kr.Floor, Margins: s.Margins, GapAtFloor: gap, Moved: true})
		default:
			w.highestRead[k] = 0 // The file shows that the key is unused.
		}
	}
	return true
}

func TestRandomizedMigrationsKeepExemptionsSafe(t *testing.T) {
	testenv.Slow(t)
	exemptions, moved := 0, 0
	for seed := range uint64(150) {
		w := movesOf(seed, Bugs{})
		w.tables = true
		if w.run(1500); w.wrong != nil {
			t.Fatalf("seed %d: %v", seed, w.wrong)
		}
		exemptions, moved = exemptions+w.exemptions, moved+w.moved
	}
	t.Logf("%d exemptions, %d parts moved", exemptions, moved)
	if exemptions < 100 || moved < 300 {
		t.Errorf("%d exemptions and %d parts moved are too few to show anything", exemptions, moved)
	}
}
