package requestid

import (
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/arena"
	"github.com/seqsvr/seqsvr/allocsvr/arena/region"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func sizedFixture(t *testing.T, bytes int64) *fixture {
	a, err := arena.Open(arena.Options{BootID: "boot-1", Region: region.NewHeap("heap", 0), MaxBytes: bytes})
	check(t, err)
	f := &fixture{t: t, a: a, table: testTable(a, 0)}
	check(t, a.Reset(testIdentity, testSections, testSpaces))
	for no := range terms.Section(testSections) {
		check(t, a.OpenSection(no, 1))
	}
	return f
}

// send makes n requests for a new key, one per millisecond from start.
func (f *fixture) send(k terms.Key, n uint64) {
	for i := range n {
		f.want(k, reqID(i), 1, start+i, terms.Seq(i+1), false)
	}
}

func TestDefaultCacheHolds20MinutesOfRequestsAt8000PerSecond(t *testing.T) {
	f := sizedFixture(t, arena.DefaultMaxBytes)
	const partlyFilled = 1024 * 4 * pageEntries
	if got, want := f.table.Stats().EntriesMax, 8000*int(DefaultWindow.Seconds())+partlyFilled; got < want {
		t.Errorf("capacity %d, want at least %d", got, want)
	}
	if reserved := f.a.Stats().Reserved; reserved > 2<<20 {
		t.Errorf("an empty cache reserves %d bytes", reserved)
	}
}

func TestCacheKeepsAThirdOfAnArenaThatCountersFill(t *testing.T) {
	const n, now = 20_000, start + 20_000
	f := sizedFixture(t, 2<<20) // an arena of 256 pages
	f.send(uid(0), n)
	for u := range uint64(160 * 128) {
		in := f.a.Guard().Enter()
		_, err := f.a.Ensure(uid(u))
		in.Exit()
		check(t, err)
		f.table.Trim(now)
	}
	kept := uint64(f.table.Stats().Entries)
	if kept < 84*pageEntries || kept > 85*pageEntries {
		t.Errorf("%d request IDs remain, want 85 pages", kept)
	}
	if effective, _ := f.table.Retention(now); effective != time.Duration(kept+1)*time.Millisecond {
		t.Errorf("retention %v with the requests of %d ms", effective, kept)
	}
	f.want(uid(0), reqID(n-kept), 1, now, terms.Seq(n-kept+1), true)

	f.table.Trim(now + 20*minute)
	if effective, configured := f.table.Retention(now + 20*minute); effective != configured {
		t.Errorf("retention %v a whole window after the last eviction", effective)
	}
	if keys, used, _ := f.a.Usage(); used != keys {
		t.Errorf("%d expired pages were not freed", used-keys)
	}
}

func TestEvictionKeepsRecentRequestsOfRarelyUsedSpace(t *testing.T) {
	f := newFixture(t, 8*pageEntries)
	quiet := terms.Key{Space: 2, Hi: 1}
	for i := range uint64(5000) {
		if n := i / 20; i%20 == 0 {
			f.want(quiet, reqID(n), 1, start+i, terms.Seq(n+1), false)
		}
		f.want(uid(0), reqID(i), 1, start+i, terms.Seq(i+1), false)
		if effective, _ := f.table.Retention(start + i); effective < 4*pageEntries*time.Millisecond {
			t.Fatalf("request %d: retention %v", i, effective)
		}
	}
}

func TestCacheExportOverSizeLimitKeepsNewestRequests(t *testing.T) {
	f := newFixture(t, 0)
	f.send(uid(0), 5*pageEntries)
	e, err := f.table.export(sectionOf(uid(0)), start+minute, 2*pageEntries)
	check(t, err)
	if len(e.Entries) != 2*pageEntries || e.Since != start+3*pageEntries || e.Entries[0].At != e.Since {
		t.Fatalf("%d entries since %d", len(e.Entries), e.Since-start)
	}
}

func TestLargeCacheIsIndexedLazilyAfterRestart(t *testing.T) {
	testenv.Slow(t)
	const n = 101_000
	f := newFixture(t, 0)
	f.send(uid(0), n)
	f.restart()
	if got := f.table.Stats().Entries; got != 0 {
		t.Errorf("the resume waited for %d entries", got)
	}
	f.want(uid(0), reqID(0), 1, start+n, 1, true)
	f.restart()
	if e, err := f.table.Parting(sectionOf(uid(0)), start+n); err != nil || len(e.Entries) != n {
		t.Errorf("a handover has %d entries, want %d: %v", len(e.Entries), n, err)
	}
	f.restart()
	f.table.Trim(start + n)
	if got := f.table.Stats().Entries; got != n {
		t.Errorf("%d entries, want %d", got, n)
	}
}
