package requestid

import (
	"math"
	"testing"

	"github.com/seqsvr/seqsvr/internal/terms"
)

func limitedSpaceKey(u uint64) terms.Key { return terms.Key{Space: 4, Hi: u} }

func TestSpaceAtItsLimitEvictsOnlyItsOwnRecords(t *testing.T) {
	f := newFixture(t, 40*pageEntries)
	f.want(uid(0), reqID(1), 1, start, 1, false)
	const n = 20 * pageEntries
	for i := range uint64(n) {
		f.want(limitedSpaceKey(0), reqID(i), 1, start+i, terms.Seq(i+1), false)
	}
	now := uint64(start + n)
	if st := f.table.Stats(); st.Entries > 2*pageEntries+1 || st.Entries <= pageEntries || st.Forgotten != uint64(n+1-st.Entries) {
		t.Errorf("%+v", st)
	}
	if got := f.table.Since(0, 1, now); got != start {
		t.Errorf("the other space's window begins at +%d", got-start)
	}
	since := f.table.Since(0, 4, now)
	if since < start+n-2*pageEntries || since > start+n-pageEntries {
		t.Errorf("since +%d, want what two pages hold of the last %d", since-start, n)
	}
	f.want(uid(0), reqID(1), 1, now, 1, true)
	f.want(limitedSpaceKey(0), reqID(n-1), 1, now, n, true)
	f.want(limitedSpaceKey(0), reqID(since-start), 1, now, terms.Seq(since-start+1), true)
	f.want(limitedSpaceKey(0), reqID(0), 1, now, n+1, false)

	// After a restart, the cache must still hold its records and still report that older ones were
	// evicted.
	f.restart()
	f.want(uid(0), reqID(1), 1, now, 1, true)
	f.want(limitedSpaceKey(0), reqID(n-1), 1, now, n, true)
	if got := f.table.Since(0, 4, now); got < since {
		t.Errorf("since +%d after the process died, was +%d", got-start, since-start)
	}
}

func TestSpaceLimitAppliesAcrossAllSections(t *testing.T) {
	f := newFixture(t, 40*pageEntries)
	for i := range uint64(4000) {
		if _, _, err := f.alloc(limitedSpaceKey(i%testSections*256), reqID(i), 1, start+i); err != nil {
			t.Fatal(err)
		}
	}
	if st := f.table.Stats(); st.Entries > 2*pageEntries {
		t.Errorf("%d records of a space that may have %d", st.Entries, 2*pageEntries)
	}
	for s := range terms.Section(testSections) {
		if since := f.table.Since(s, 4, start+4000); since < start+4000-2*pageEntries*testSections {
			t.Errorf("section %d promises all since +%d", s, since-start)
		}
	}
}

// Exported records keep their space, so that per-space limits also apply at the new owner.
func TestImportedRecordsCountTowardSpaceLimit(t *testing.T) {
	f, g := newFixture(t, 0), newFixture(t, 40*pageEntries)
	for i := range uint64(pageEntries * 3 / 2) {
		f.want(limitedSpaceKey(0), reqID(i), 1, start+i, terms.Seq(i+1), false)
	}
	f.want(uid(0), reqID(1), 1, start, 1, false)
	now := uint64(start + 1000)
	e, err := f.table.export(0, now, math.MaxInt)
	if err != nil {
		t.Fatal(err)
	}
	if e, err = DecodeExport(e.Append(nil)); err != nil {
		t.Fatal(err)
	}
	if err := g.table.Import(0, e, now); err != nil {
		t.Fatal(err)
	}
	for i := range uint64(4 * pageEntries) {
		if _, _, err := g.alloc(limitedSpaceKey(0), reqID(10_000+i), 1, now+i); err != nil {
			t.Fatal(err)
		}
	}
	if st := g.table.Stats(); st.Entries > 2*pageEntries+1 {
		t.Errorf("%d records", st.Entries)
	}
	g.want(uid(0), reqID(1), 1, now, 1, true)
}
