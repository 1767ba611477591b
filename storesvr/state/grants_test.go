package state_test

import (
	"slices"
	"testing"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	. "github.com/seqsvr/seqsvr/storesvr/state"
)

// takeOver makes a Set's AllocSvr take over a section, and load most of the granted counters.
func (w *moveWorld) takeOver(set string) (loaded int) {
	s, m := w.sets[set], w.owners[set]
	sec := terms.Section(w.intn(moveSections))
	visible := func() (all []any) {
		for _, k := range w.keys {
			all = append(all, s.Value(k))
			for _, g := range s.Gaps(k) {
				all = append(all, g.From, g.To)
			}
		}
		return all
	}
	before := visible()
	w.batch(set, Op{Kind: OpTakeOver, Section: sec, Epoch: m.epoch[sec], Key: terms.Key{Space: 1}, Step: terms.Seq(1 + w.intn(5))})
	if after := visible(); !slices.Equal(before, after) {
		w.violated("a takeover changed the values and gaps from %v to %v", before, after)
	}
	for _, k := range w.keys {
		rec, _ := s.Keys.Get(k)
		if c, ok := s.GrantedCounter(m.session, k, rec, s.Keys.Gaps(k)); ok && m.cells[k] == nil && w.intn(4) > 0 {
			m.cells[k] = &cell{cur: c.Cur, max: c.Bound, gapFrom: c.GapFrom, gapTo: c.Cur}
			loaded++
		}
	}
	return loaded
}

func TestTakeoversAmongMigrationsAndRestoresIssueUniqueOrderedNumbers(t *testing.T) {
	testenv.Slow(t)
	loaded := 0
	for seed := range uint64(100) {
		w := movesOf(seed, Bugs{})
		for range 400 {
			w.run(3)
			set := w.names[w.intn(2)]
			if w.intn(8) == 0 {
				w.die(set)
			}
			loaded += w.takeOver(set)
		}
		if w.wrong != nil {
			t.Fatalf("seed %d: %v", seed, w.wrong)
		}
	}
	if loaded < 1000 {
		t.Errorf("only %d counters were loaded", loaded)
	}
}

// lostKey returns a world in which uid 0 had the given numbers reserved in epoch 1, whose owner is lost.
func lostKey(reserved terms.Seq) (w *moveWorld, takeOver func(terms.SpaceID, terms.Seq) Refusal) {
	w = movesOf(1, Bugs{})
	w.batch("a", Op{Kind: OpReserve, Epoch: 1, Key: uid(0), Step: reserved})
	w.die("a")
	return w, func(space terms.SpaceID, step terms.Seq) Refusal {
		res, _ := w.batch("a", Op{Kind: OpTakeOver, Epoch: w.owners["a"].epoch[0], Key: terms.Key{Space: space}, Step: step})
		return res[0].Refusal
	}
}

func TestEpochStaysUncleanWhileAGrantLeadsToIt(t *testing.T) {
	w, takeOver := lostKey(1000)
	takeOver(1, 100)
	takeOver(1, 7)
	w.die("a")
	if rep := w.apply("a", Settle{Epoch: 2, Done: true}); rep.Refusal != RefusedHeld {
		t.Errorf("settling out of order: %v", rep.Refusal)
	}
	w.apply("a", Settle{Epoch: 1, Keys: w.keys, Done: true})
	w.apply("a", Settle{Epoch: 2, Done: true})
	if value, st := w.dir.Value(uid(0)), w.dir.Sections[0]; value != 1100 || st.Grants != nil || len(st.Unclean) > 0 {
		t.Errorf("the value is %d, want 1100; section %+v", value, st)
	}
}

func TestTakeoverReservesNothingWhereAReservationWouldNot(t *testing.T) {
	w, takeOver := lostKey(terms.MaxSeq)
	got := []Refusal{takeOver(1, 0), takeOver(9, 1), takeOver(1, terms.MaxSeq)}
	rec, _ := w.dir.Keys.Get(uid(0))
	if c, ok := w.dir.GrantedCounter(w.owners["a"].session, uid(0), rec, nil); ok || Check(w.dir) != nil {
		t.Errorf("an exhausted key got %+v; %v", c, Check(w.dir))
	}
	w.apply("a", SetExact{Space: "uid", Exact: true, NowMS: 1})
	got = append(got, takeOver(1, 1))
	w.closeOrReopen("a")
	got = append(got, takeOver(1, 1))
	if want := []Refusal{RefusedInvalid, RefusedInvalid, OK, RefusedKind, RefusedClosed}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestGrantedKeyIsHeldWhenItsSpaceBecomesExact(t *testing.T) {
	w, takeOver := lostKey(1000)
	takeOver(1, 100)
	w.apply("a", SetExact{Space: "uid", Exact: true, NowMS: 1})
	res, _ := w.batch("a", Op{Kind: OpAlloc, Key: uid(0), Step: 1})
	if stored, _ := w.dir.Keys.Get(uid(0)); res[0].Refusal != RefusedHeld || !w.dir.Reserved(uid(0), stored) {
		t.Errorf("got %+v for the record %+v", res[0], stored)
	}
}
