package raftlog

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// appendEntries appends count entries of the given size in one transaction.
func appendEntries(tb testing.TB, r *Log, count, size int) {
	tb.Helper()
	last, _ := r.LastIndex()
	entries := make([]*raft.Log, count)
	for i := range entries {
		entries[i] = &raft.Log{Index: last + 1 + uint64(i), Term: 1, Data: make([]byte, size)}
	}
	if err := r.StoreLogs(entries); err != nil {
		tb.Fatal(err)
	}
}

// expectEntries closes the log, and checks that its file is valid and has exactly the given ranges.
func expectEntries(t *testing.T, r *Log, dir string, ranges ...indexRange) {
	t.Helper()
	must(t, r.Close())
	var got, want []uint64
	for _, r := range ranges {
		for index := r.From; index <= r.To; index++ {
			want = append(want, index)
		}
	}
	must(t, EachEntry(dir, func(l *raft.Log) error { got = append(got, l.Index); return nil }))
	if !slices.Equal(got, want) {
		t.Fatalf("the log has the entries %v, want %v", got, ranges)
	}
}

func TestCompactionEndsExactlyAtTheRequestedEntry(t *testing.T) {
	const last = 3 * compactEntries
	for _, to := range []uint64{compactEntries - 1, compactEntries, compactEntries + 1, 2 * compactEntries, last - 1} {
		dir := t.TempDir()
		r := logOf(t, dir, last)
		must(t, r.DeleteRange(1, to))
		if err := r.GetLog(to, new(raft.Log)); !errors.Is(err, raft.ErrLogNotFound) {
			t.Fatalf("reading the deleted entry %d: %v", to, err)
		}
		expectEntries(t, r, dir, indexRange{to + 1, last})
	}
}

func TestCompactionSkipsMissingEntries(t *testing.T) {
	const to, last = 3 * compactEntries, 4 * compactEntries
	for name, gap := range map[string]indexRange{
		"within a batch":  {10, 20},
		"between batches": {compactEntries - 10, compactEntries + 10},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			r := logOf(t, dir, last)
			must(t, r.DeleteRange(gap.From, gap.To))
			must(t, r.DeleteRange(1, to))
			expectEntries(t, r, dir, indexRange{to + 1, last})
		})
	}
}

func TestCompactionOutpacesAppends(t *testing.T) {
	const entries, appended = 8 * compactEntries, 2 * compactEntries
	dir := t.TempDir()
	r := logOf(t, dir, entries)
	c := compaction{log: r, gone: indexRange{1, entries - 1}}
	for batch := range uint64(3) {
		if deleted, err := c.deleteBatch(); err != nil || !deleted {
			t.Fatalf("batch %d: deleted is %v, error %v", batch, deleted, err)
		}
		if want := entries - (batch+1)*compactEntries; r.head.Count != want {
			t.Fatalf("%d entries after batch %d, want %d", r.head.Count, batch, want)
		}
		appendEntries(t, r, appended, 10)
	}
	// Closing the log here is what a crash between two batches leaves behind.
	expectEntries(t, r, dir, indexRange{3*compactEntries + 2*appended + 1, entries + 3*appended})
}

func TestCompactionPausesOnlyWhileEntriesAreAppended(t *testing.T) {
	const entries = 4 * compactEntries
	r := logOf(t, t.TempDir(), entries)
	defer r.Close()
	c := compaction{log: r, gone: indexRange{1, entries - 1}}
	pauseWithAppendAt := func(at time.Time) time.Duration {
		r.appendedAt = at
		_, err := c.deleteBatch()
		must(t, err)
		return c.pause
	}
	// An append in the future is recent however slowly the test runs.
	if pause := pauseWithAppendAt(time.Now().Add(time.Hour)); pause <= 0 || pause > compactPauseMax {
		t.Errorf("a pause of %v in a busy log", pause)
	}
	if pause := pauseWithAppendAt(time.Now().Add(-idleAfter)); pause != 0 {
		t.Errorf("a pause of %v in an idle log", pause)
	}
}

func TestAppendsDuringCompactionAreKept(t *testing.T) {
	const entries, appended = 8 * compactEntries, 20
	dir := t.TempDir()
	r := logOf(t, dir, entries)
	done := make(chan error)
	go func() { done <- r.DeleteRange(1, entries-1) }()
	for range appended {
		appendEntries(t, r, 1, 10)
	}
	must(t, <-done)
	expectEntries(t, r, dir, indexRange{entries, entries + appended})
}

// BenchmarkAppendDuringCompaction reports how long appends take while the log is compacted. The log
// is as long as that of a store with 10 million keys at its snapshot.
func BenchmarkAppendDuringCompaction(b *testing.B) {
	const entries, entryBytes, interval = 80_000, 8 << 10, 4 * time.Millisecond
	var delays []time.Duration
	for range b.N {
		b.StopTimer()
		r, err := Open(b.TempDir(), true)
		if err != nil {
			b.Fatal(err)
		}
		for range entries / 1000 {
			appendEntries(b, r, 1000, entryBytes)
		}
		b.StartTimer()
		done := make(chan error, 1)
		go func() { done <- r.DeleteRange(1, entries-1) }()
		for len(done) == 0 {
			start := time.Now()
			appendEntries(b, r, 1, 1<<10)
			delays = append(delays, time.Since(start))
			<-time.After(interval)
		}
		if err := <-done; err != nil {
			b.Fatal(err)
		}
		_ = r.Close()
	}
	slices.Sort(delays)
	b.ReportMetric(delays[len(delays)/2].Seconds()*1000, "p50-ms")
	b.ReportMetric(delays[len(delays)*99/100].Seconds()*1000, "p99-ms")
}
