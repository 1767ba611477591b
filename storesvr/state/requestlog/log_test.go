package requestlog

import (
	"reflect"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func request(n uint64) Request {
	return Request{Space: 1, Position: terms.Position(n % 7), ID: [2]uint64{n, ^n}}
}

func fill(l *Log, entries int) {
	for range entries {
		l.Add(request(l.End()).Answered(terms.Seq(l.End()+1), 1))
	}
}

func check(t *testing.T, l *Log) {
	t.Helper()
	for n := range l.End() + 1 {
		e, kept := l.Find(request(n)), n >= l.Start() && n < l.End()
		if (e != nil) != kept || kept && e.First != terms.Seq(n+1) {
			t.Fatalf("entry %d of [%d, %d): %+v", n, l.Start(), l.End(), e)
		}
	}
}

func TestLenSinceCountsWholeChunks(t *testing.T) {
	var l Log
	for age := range int64(3) {
		l.Advance(0, age, 0)
		fill(&l, ChunkEntries)
	}
	for age, want := range []int{3 * ChunkEntries, 2 * ChunkEntries, ChunkEntries, 0} {
		if got := l.LenSince(int64(age)); got != want {
			t.Errorf("since %d: %d entries, want %d", age, got, want)
		}
	}
}

func reparsed(t *testing.T, l *Log) Log {
	t.Helper()
	parsed, err := Parse(l.AppendHead(nil), func(n uint64) ([]byte, error) { return l.Chunks[n-l.First].Append(nil), nil })
	if err != nil {
		t.Fatal(err)
	}
	return parsed
}

func TestReloadedLogMatchesOriginal(t *testing.T) {
	random := testenv.Rand(1, 2)
	var original, reloaded Log
	var now int64
	for range 60 {
		now += random.Int64N(2 * tickMax.Milliseconds())
		capacity, entries := uint64(random.IntN(40)+1)*ChunkEntries, random.IntN(ChunkEntries)
		for _, l := range []*Log{&original, &reloaded} {
			l.Tick(now, capacity)
			fill(l, entries)
			check(t, l)
		}
		if reloaded = reparsed(t, &reloaded); reloaded.Header != original.Header || !reflect.DeepEqual(reloaded.Chunks, original.Chunks) {
			t.Fatalf("%+v, want %+v", reloaded.Header, original.Header)
		}
	}
	if original.First == 0 {
		t.Error("nothing was dropped")
	}
}

func TestClockJumpsDoNotExpireEntriesEarly(t *testing.T) {
	var l Log
	l.Tick(1000, 0)
	fill(&l, ChunkEntries+1)
	l.Tick(l.NowMS+24*time.Hour.Milliseconds(), 0)
	l.Tick(1000, 0)
	for range (RetentionMax - tickMax) / time.Second {
		l.Tick(l.NowMS+1000, 0)
	}
	if l.Start() != 0 || l.SinceMS != 0 {
		t.Fatalf("dropped early: %+v", l.Header)
	}
	l.Tick(l.NowMS+1, 0)
	if l.Start() != ChunkEntries || l.SinceMS != 1001 || l.Retention(time.Now()) != RetentionMax {
		t.Fatalf("after the window: %+v", l.Header)
	}
}

func TestRequestLogDropsOldEntriesEarlyWhenAtCapacity(t *testing.T) {
	const capacity = 4 * ChunkEntries
	var l Log
	for second := range int64(50) {
		l.Tick(1000*(second+1), capacity)
		fill(&l, ChunkEntries)
	}
	check(t, &l)
	if l.Len() < capacity || l.Len() > capacity+ChunkEntries || len(l.index.links) > 2*capacity {
		t.Errorf("%d entries, and an index for %d", l.Len(), len(l.index.links))
	}
	if got := l.Retention(time.UnixMilli(l.NowMS)); got != 5*time.Second || l.SinceMS != 45_001 {
		t.Errorf("kept for %v, since %d", got, l.SinceMS)
	}
}

func TestClonedLogIsIndependentOfOriginal(t *testing.T) {
	var l Log
	fill(&l, 10)
	clone := l.Clone()
	clone.Add(request(99).Answered(5, 1))
	fill(&l, 10)
	check(t, &l)
	if clone.Len() != 11 || clone.Find(request(99)) == nil || clone.Find(request(10)) != nil {
		t.Errorf("the clone has %+v", clone.Chunks[0].Entries)
	}
}

func TestParsingRejectsDamagedRequestLog(t *testing.T) {
	var l Log
	fill(&l, 2)
	head, chunk := l.AppendHead(nil), l.Chunks[0].Append(nil)
	for name, c := range map[string][2][]byte{
		"short head":    {head[1:], chunk},
		"long head":     {append(head, 0), chunk},
		"missing entry": {head, chunk[:len(chunk)-EntryBytes]},
		"zeroed chunk":  {head, make([]byte, len(chunk))},
	} {
		if _, err := Parse(c[0], func(uint64) ([]byte, error) { return c[1], nil }); err == nil {
			t.Errorf("%s: accepted", name)
		}
	}
}

func TestWindowRecoversAfterAFastClockIsCorrected(t *testing.T) {
	const now, month, minute = 1_800_000_000_000, 30 * 24 * 3_600_000, 60_000
	var l Log
	l.Advance(now+month, 1, ChunkEntries)
	for i := range uint64(3 * ChunkEntries) {
		l.Add(Entry{ID: [2]uint64{i, i}, First: 1, Count: 1})
	}
	l.Advance(now+minute, 1+minute, 0)
	if since, kept := l.CompleteSinceMS(), l.Retention(time.UnixMilli(now+minute)); since != now+1 || kept.Round(time.Second) != time.Minute {
		t.Errorf("a minute after an eviction at %d: complete since %d, and kept for %v", int64(now), since, kept)
	}
}
