package requestid

import "testing"

func TestExpiredPagesAreRemovedFromPageCounts(t *testing.T) {
	f := newFixture(t, 0)
	now := uint64(start)
	for i := range uint64(400 * pageEntries) {
		// Advance the clock by one retention period per page, so that old pages keep expiring.
		now += 20 * minute / pageEntries
		if _, _, err := f.alloc(uid(7), reqID(i), 1, now); err != nil {
			t.Fatal(err)
		}
	}
	f.table.mu.Lock()
	defer f.table.mu.Unlock()
	if n := f.table.pages[1]; n > 5 || n != f.table.live {
		t.Errorf("%d pages are counted, and %d of all", n, f.table.live)
	}
}
