package arena

import (
	"strconv"
	"testing"

	"github.com/seqsvr/seqsvr/internal/terms"
)

func namesOf(t *testing.T, s terms.Section, prefix string, n int) (ks []terms.Key) {
	t.Helper()
	for i := 0; len(ks) < n; i++ {
		if k := name(t, prefix+strconv.Itoa(i)); k.Section(testSections) == s {
			ks = append(ks, k)
		}
	}
	return ks
}

// availablePages reclaims freed memory and returns the number of pages available for new keys.
func availablePages(a *Arena) int64 {
	a.Settle()
	p := a.mem.Load().pool
	p.mu.Lock()
	defer p.mu.Unlock()
	return int64(len(p.free)) + (p.bytesMax-p.front)/extentBytes*extentSlots - int64(p.fresh)
}

func TestMemoryPageIsFreedWhenItsLastNameIsRemoved(t *testing.T) {
	a := heapArena(t)
	ks := namesOf(t, 3, "n", namesPerSlot)
	before := availablePages(a)
	for _, k := range ks {
		ensure(t, a, k)
	}
	if got := availablePages(a); got != before-1 {
		t.Fatalf("room for %d pages, want %d", got, before-1)
	}
	inside := a.Guard().Enter()
	for _, k := range ks {
		a.Free(k)
	}
	if got := availablePages(a); got != before-1 {
		t.Fatalf("room for %d pages while a reader may be in one of them, want %d", got, before-1)
	}
	inside.Exit()
	a.Settle()
	if got := availablePages(a); got != before {
		t.Fatalf("room for %d pages, want %d", got, before)
	}
	if _, used, _ := a.Usage(); used != 0 {
		t.Errorf("%d pages in use", used)
	}
}

// shelfOf returns the page that holds k.
func shelfOf(t *testing.T, a *Arena, k terms.Key) (found Shelf) {
	t.Helper()
	defer a.Guard().Enter().Exit()
	for _, sh := range a.Shelves(k.Section(testSections)) {
		sh.Look(false, func(h Held) {
			if h.Key == k {
				found = sh
			}
		})
	}
	return found
}

// A page that kept receiving new keys during its eviction would never become empty.
func TestPageBeingEvictedGetsNoNewNames(t *testing.T) {
	a := heapArena(t)
	before := availablePages(a)
	old, young := namesOf(t, 3, "old", namesPerSlot/2), namesOf(t, 3, "young", namesPerSlot/2)
	for _, k := range old {
		ensure(t, a, k)
	}
	shelfOf(t, a, old[0]).Leave()
	for i, k := range old {
		ensure(t, a, k).Close()
		a.Free(k)
		ensure(t, a, young[i])
	}
	a.Settle()
	if got := availablePages(a); got != before-1 {
		t.Errorf("room for %d pages, want all but one of %d", got, before)
	}
}

func TestMemoryPageAcceptsNewKeysAfterItsEvictionIsAbandoned(t *testing.T) {
	a := heapArena(t)
	before := availablePages(a)
	ks := namesOf(t, 3, "n", 3)
	ensure(t, a, ks[0])
	shelfOf(t, a, ks[0]).Leave()
	ensure(t, a, ks[1])
	if got := availablePages(a); got != before-2 {
		t.Fatalf("room for %d pages, want %d", got, before-2)
	}
	shelfOf(t, a, ks[0])
	a.Free(ks[1])
	a.Settle()
	ensure(t, a, ks[2])
	if got := availablePages(a); got != before-1 {
		t.Errorf("room for %d pages, want %d", got, before-1)
	}
}

func TestNewKeyUsesPageBeingEvictedWhenAllOtherPagesAreFull(t *testing.T) {
	a := heapArena(t)
	ks := namesOf(t, 3, "n", nameTableMax)
	for _, k := range ks {
		ensure(t, a, k)
	}
	shelfOf(t, a, ks[0]).Leave()
	before := availablePages(a)
	a.Free(ks[0])
	a.Settle()
	ensure(t, a, ks[0])
	if got := availablePages(a); got != before {
		t.Errorf("room for %d pages, want %d", got, before)
	}
}
