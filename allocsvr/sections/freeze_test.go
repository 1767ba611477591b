package sections

import (
	"testing"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
)

func frozenPB(move uint64, part uint32, lo, last uint64) *seqpb.FrozenRange {
	return &seqpb.FrozenRange{Move: move, Part: part, Range: &seqpb.Range{Space: 1, Lo: lo, Last: last}}
}

func TestMigratingRangeIsReleasedOnlyAfterEveryKeyIsReleased(t *testing.T) {
	var b freezes
	if !b.reconcile([]*seqpb.FrozenRange{frozenPB(1, 1, 0, 255)}) || b.reconcile([]*seqpb.FrozenRange{frozenPB(1, 1, 0, 255)}) {
		t.Fatal("the first directive changes what is shut, its repetition does not")
	}
	f := b.find(1, 1)
	back := func(freed bool) *keyRelease { return &keyRelease{done: make(chan struct{}), freed: freed} }
	for _, c := range []struct {
		found rangeScan
		after freezePhase
	}{
		{rangeScan{elsewhere: 1}, freezeBlocked},
		{rangeScan{closed: []*keyRelease{back(true), back(false)}}, freezeBlocked},
		{rangeScan{closed: []*keyRelease{back(true)}, elsewhere: 1}, freezeBlocked},
		{rangeScan{closed: []*keyRelease{back(true), back(true)}}, freezeReleasing},
	} {
		f.phase, f.found = freezeBlocked, c.found
		if f.applyScan(); f.phase != freezeBlocked {
			t.Fatalf("%+v is not waited for", c.found)
		}
		for _, ev := range c.found.closed {
			if f.collectReleases() {
				t.Fatalf("%+v: a release is not waited for", c.found)
			}
			close(ev.done)
		}
		if !f.collectReleases() || f.phase != c.after {
			t.Fatalf("%+v: phase %d after the releases, want %d", c.found, f.phase, c.after)
		}
	}
	f.phase, f.found = freezeBlocked, rangeScan{}
	if f.applyScan(); f.phase != freezeReleasing {
		t.Fatal("nothing found: vacate")
	}
	b.reconcile(nil)
	if len(b.shut()) != 1 {
		t.Fatal("open again while the vacation is under way")
	}
	f.markReleased()
	if !b.reconcile(nil) || len(b.shut()) != 0 {
		t.Fatal("not over")
	}
}

func TestMigratingRangeIsNotReleasedIfStoresRejectAKeysCounter(t *testing.T) {
	var b freezes
	b.reconcile([]*seqpb.FrozenRange{frozenPB(1, 1, 0, 255)})
	f := b.find(1, 1)
	f.found = rangeScan{closed: []*keyRelease{{}}, contradicted: 1}
	if f.applyScan(); f.phase != freezeStuck {
		t.Fatalf("%+v", f)
	}
	if !b.reconcile(nil) {
		t.Fatal("does not end with the freeze")
	}
}

func TestKeyRangeStaysBlockedBetweenTwoMigrationAttempts(t *testing.T) {
	var b freezes
	b.reconcile([]*seqpb.FrozenRange{frozenPB(1, 1, 0, 255)})
	b.find(1, 1).applyScan()
	b.reconcile([]*seqpb.FrozenRange{frozenPB(1, 2, 0, 255), frozenPB(2, 1, 256, 511), {Move: 3}})
	if got := b.shut(); len(b.list) != 3 || len(got) != 1 || got[0] != (sets.Range{Space: 1, Last: 511}) {
		t.Fatalf("%v", got)
	}
	if b.find(1, 1).phase != freezeReleasing || b.find(1, 2).phase != freezeBlocked {
		t.Fatal("the old part goes on, or the new one does not begin")
	}
	b.find(1, 1).markReleased()
	if b.prune(); len(b.list) != 2 {
		t.Fatal("the old part does not end")
	}
}

func TestRangeIterationVisitsAllSectionsOfRange(t *testing.T) {
	for _, c := range []struct {
		r    sets.Range
		want int
	}{
		{sets.Range{Space: 1, Lo: 0, Last: 0}, 1},
		{sets.Range{Space: 1, Lo: 255, Last: 256}, 2},
		{sets.Range{Space: 1, Lo: 7 * 256, Last: 9*256 - 1}, 2},
		{sets.Range{Space: 1, Lo: 0, Last: 8*256 - 1}, 8},
		{sets.Range{Space: 2, Lo: 0, Last: ^terms.Position(0)}, 8},
	} {
		got := map[terms.Section]int{}
		eachSection(c.r, 8, func(s terms.Section) { got[s]++ })
		if len(got) != c.want {
			t.Errorf("%v: %v", c.r, got)
		}
		for _, p := range []terms.Position{c.r.Lo, c.r.Last} {
			if got[(terms.Key{Space: c.r.Space, Hi: uint64(p)}).Section(8)] != 1 {
				t.Errorf("%v: the section of %d is in %v", c.r, p, got)
			}
		}
	}
}
