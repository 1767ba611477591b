package raftlog

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
	"github.com/seqsvr/seqsvr/storesvr/disk/wal"
)

func noFence() error { return nil }

// walLogOf returns a log that uses raft.wal, and has n entries in raft.db.
func walLogOf(t *testing.T, dir string, n uint64) *Log {
	t.Helper()
	r := logOf(t, dir, n)
	t.Cleanup(func() { r.Close() })
	must(t, r.EnableWAL(noFence))
	return r
}

// withoutDrains keeps the log from draining in the background.
func withoutDrains(r *Log) *Log {
	r.drains.Wait()
	r.draining.Store(true)
	return r
}

func reopen(t *testing.T, r *Log) *Log {
	t.Helper()
	must(t, r.Close())
	r, err := Open(filepath.Dir(r.path), false)
	must(t, err)
	t.Cleanup(func() { r.Close() })
	return r
}

func TestWritesDoNotWaitForRaftDB(t *testing.T) {
	const entries = 3 * compactEntries
	dir := t.TempDir()
	r := walLogOf(t, dir, entries)
	r.storing.Lock() // A write that needs raft.db now hangs.
	for range 3 {
		appendEntries(t, r, 1, drainBytes/2) // The third finds a drain in progress.
	}
	compacted := make(chan error)
	go func() { compacted <- r.DeleteRange(1, entries-1) }()
	for r.awaitingErasure() == (indexRange{}) {
		appendEntries(t, r, 0, 0)
		<-time.After(10 * time.Millisecond)
	}
	appendEntries(t, r, 1, 10)
	must(t, r.Set([]byte("LastVoteCand"), []byte("n2")))
	if err := r.GetLog(1, new(raft.Log)); !errors.Is(err, raft.ErrLogNotFound) {
		t.Errorf("reading an entry that is deleted but not erased: %v", err)
	}
	r.storing.Unlock()
	must(t, <-compacted)
	expectEntries(t, r, dir, indexRange{entries, entries + 4})
}

func TestDrainStartsAfterOneMiB(t *testing.T) {
	r := walLogOf(t, t.TempDir(), 1)
	for range 3 {
		appendEntries(t, r, 1, drainBytes/4)
	}
	if r.drains.Wait(); len(r.undrained) != 3 {
		t.Fatalf("%d entries are undrained, want all 3", len(r.undrained))
	}
	appendEntries(t, r, 1, drainBytes/4)
	if r.drains.Wait(); len(r.undrained) != 0 {
		t.Fatalf("%d entries are still undrained", len(r.undrained))
	}
	_, err := readEntry(r.db, r.path, 5, new(raft.Log))
	must(t, err)
}

func TestUndrainedEntriesAreReadFromMemory(t *testing.T) {
	r := walLogOf(t, t.TempDir(), 1)
	appendEntries(t, r, 2*len(r.recent), 10)
	var l raft.Log
	must(t, r.GetLog(2, &l))
	if l.Index != 2 || len(l.Data) != 10 || len(l.Extensions) != 0 || r.undrained[2] == nil {
		t.Errorf("got %+v", l)
	}
}

func TestWriteThatDoesNotFitTakesTheUndrainedEntriesAlong(t *testing.T) {
	for name, sizes := range map[string][]int{
		"a large record": {10, 2 * drainBytes, 10},
		"a full file":    {900_000, 900_000, 900_000, 900_000, 900_000, 10},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			r := withoutDrains(walLogOf(t, dir, 1))
			for _, size := range sizes {
				appendEntries(t, r, 1, size)
			}
			if len(r.undrained) != 1 {
				t.Errorf("%d entries are undrained, want only the last", len(r.undrained))
			}
			expectEntries(t, r, dir, indexRange{1, 1 + uint64(len(sizes))})
		})
	}
}

// Each case stops after a deletion is marked, as a crash before the erasure would.
func TestUnfinishedDeletionSparesLaterEntries(t *testing.T) {
	for name, c := range map[string]struct {
		then func(t *testing.T, r *Log)
		want []indexRange
	}{
		"nothing":   {func(*testing.T, *Log) {}, []indexRange{{1, 5}}},
		"a vote":    {func(t *testing.T, r *Log) { must(t, r.Set([]byte("k"), nil)) }, []indexRange{{1, 5}}},
		"a drain":   {func(t *testing.T, r *Log) { must(t, r.drain()) }, []indexRange{{1, 5}}},
		"an append": {func(t *testing.T, r *Log) { appendEntries(t, r, 2, 1) }, []indexRange{{1, 7}}},
		"a drain and appends": {func(t *testing.T, r *Log) {
			must(t, r.drain())
			appendEntries(t, r, 1, 1)
			appendEntries(t, r, 1, 1)
		}, []indexRange{{1, 7}}},
		"another deletion": {func(t *testing.T, r *Log) { must(t, r.markDeleted(indexRange{1, 2})) }, []indexRange{{3, 5}}},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			r := walLogOf(t, dir, 10)
			appendEntries(t, r, 5, 1)
			must(t, r.markDeleted(indexRange{6, 15}))
			c.then(t, r)
			expectEntries(t, r, dir, c.want...)
			r = reopen(t, r)
			must(t, r.Set([]byte("k"), nil))
			expectEntries(t, r, dir, c.want...)
		})
	}
}

func TestFailedWriteIsNeverRetried(t *testing.T) {
	dir := t.TempDir()
	r := walLogOf(t, dir, 1)
	appendEntries(t, r, 1, 1)
	must(t, r.wal.Close())
	first := r.StoreLog(&raft.Log{Index: 3})
	if first == nil || !strings.Contains(first.Error(), format.WALFile) {
		t.Fatalf("the append returned %v", first)
	}
	var err error
	r.wal, err = wal.Open(walPath(r.path), r.appended) // The disk works again.
	must(t, err)
	for _, err := range []error{
		r.StoreLog(&raft.Log{Index: 3}), r.StoreLog(&raft.Log{Index: 3, Data: make([]byte, 2*drainBytes)}),
		r.Set([]byte("k"), nil), r.DeleteRange(1, 1), r.drain(),
	} {
		if !errors.Is(err, first) {
			t.Errorf("a later write returned %v", err)
		}
	}
	expectEntries(t, r, dir, indexRange{1, 2})
}

func TestFailedDrainFailsTheNextWriteAndLosesNothing(t *testing.T) {
	dir := t.TempDir()
	r := walLogOf(t, dir, 1)
	must(t, r.db.Close())
	appendEntries(t, r, 1, drainBytes/2)
	appendEntries(t, r, 1, drainBytes/2)
	r.drains.Wait()
	if err := r.StoreLogs(nil); err == nil || !strings.Contains(err.Error(), format.RaftFile) {
		t.Errorf("the next write returned %v", err)
	}
	if r.Close() == nil {
		t.Error("Close reports no error")
	}
	r, err := Open(dir, false)
	must(t, err)
	expectEntries(t, r, dir, indexRange{1, 3})
}

func TestWALStaysUnusedUnlessOlderReleasesAreFencedOff(t *testing.T) {
	r := logOf(t, t.TempDir(), 1)
	full := errors.New("the disk is full")
	if err := r.EnableWAL(func() error { return full }); !errors.Is(err, full) {
		t.Fatal(err)
	}
	if reopen(t, r).wal != nil {
		t.Error("the log uses raft.wal")
	}
}

func TestNoDrainRunsBetweenADirectWriteAndItsPublication(t *testing.T) {
	r := walLogOf(t, t.TempDir(), 1)
	must(t, r.writeDirectly(r.head, nil, func() {
		if r.storing.TryLock() {
			t.Error("a drain could store the previous head")
		}
	}))
}

// The record of a deletion was read from the kernel's cache, and a power cut then loses it.
func TestStartErasesEntriesOnlyOnceRaftDBHasTheirDeletion(t *testing.T) {
	dir := t.TempDir()
	r := walLogOf(t, dir, 10)
	synced, err := os.ReadFile(walPath(r.path))
	must(t, err)
	must(t, r.markDeleted(indexRange{6, 10}))
	r = reopen(t, r)
	if _, err := readEntry(r.db, r.path, 6, new(raft.Log)); !errors.Is(err, errMissing) {
		t.Errorf("the entry is not erased: %v", err)
	}
	must(t, r.Close())
	must(t, os.WriteFile(walPath(r.path), synced, 0o600))
	expectEntries(t, r, dir, indexRange{1, 5})
}

func TestCopyOfTheWALFromBeforeARestartIsRefused(t *testing.T) {
	dir := t.TempDir()
	r := walLogOf(t, dir, 1)
	appendEntries(t, r, 1, 1)
	old, err := os.ReadFile(walPath(r.path))
	must(t, err)
	r = reopen(t, r)
	appendEntries(t, r, 1, 1)
	must(t, r.Close())
	must(t, os.WriteFile(walPath(r.path), old, 0o600))
	var corrupt *format.CorruptError
	if _, err := Open(dir, false); !errors.As(err, &corrupt) || corrupt.Path != walPath(r.path) {
		t.Fatal(err)
	}
}

// Two files from different moments are refused, or give a log that really existed in between.
func TestFilesFromDifferentMomentsNeverGiveAnotherLog(t *testing.T) {
	testenv.Slow(t)
	type moment struct {
		db, wal []byte
		sums    map[uint64]uint64
	}
	var moments []moment
	r := withoutDrains(walLogOf(t, t.TempDir(), 3))
	for _, step := range []func(){
		func() { appendEntries(t, r, 2, 1) },
		func() { must(t, r.drain()) },
		func() { must(t, r.DeleteRange(4, 5)) },
		func() { appendEntries(t, r, 3, 2) },
		func() { appendEntries(t, r, 1, drainBytes) },
		func() { must(t, r.DeleteRange(7, 7)) },
		func() { r = withoutDrains(reopen(t, r)) },
		func() { must(t, r.DeleteRange(1, 2)) },
		func() { appendEntries(t, r, 1, 3) },
	} {
		step()
		db, dbErr := os.ReadFile(r.path)
		ring, ringErr := os.ReadFile(walPath(r.path))
		must(t, errors.Join(dbErr, ringErr))
		moments = append(moments, moment{db, ring, maps.Clone(r.sums)})
	}

	path, refused := filepath.Join(t.TempDir(), format.RaftFile), 0
	for i, first := range moments {
		must(t, os.WriteFile(path, first.db, 0o600))
		for j, second := range moments {
			must(t, os.WriteFile(walPath(path), second.wal, 0o600))
			_, sums, err := ReadLog(path, nil)
			if i != j && errors.As(err, new(*format.CorruptError)) {
				refused++
				continue
			}
			existed := false
			for _, m := range moments[min(i, j) : max(i, j)+1] {
				existed = existed || maps.Equal(sums, m.sums)
			}
			if err != nil || !existed {
				t.Errorf("raft.db of step %d and raft.wal of step %d: %v, %v", i, j, sums, err)
			}
		}
	}
	t.Logf("%d pairs were refused", refused)
}

func TestReadsSeeEveryEntryDuringDrainsAndCompactions(t *testing.T) {
	const batch, batches, kept = 100, 60, 1000
	dir := t.TempDir()
	r := walLogOf(t, dir, kept)
	stop := make(chan struct{})
	var wg sync.WaitGroup
	repeat := func(step func() error) {
		wg.Go(func() {
			for {
				select {
				case <-stop:
					return
				case <-time.After(time.Millisecond):
				}
				if err := step(); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	repeat(func() error {
		first, _ := r.FirstIndex()
		last, _ := r.LastIndex()
		if last < first+kept+compactEntries {
			return nil
		}
		return r.DeleteRange(first, last-kept)
	})
	repeat(func() error {
		last, _ := r.LastIndex()
		for index := last - kept + 1; index <= last; index += 37 {
			err := r.GetLog(index, new(raft.Log))
			if first, _ := r.FirstIndex(); err != nil && (index >= first || !errors.Is(err, raft.ErrLogNotFound)) {
				return fmt.Errorf("entry %d: %w", index, err)
			}
		}
		return nil
	})
	for range batches {
		appendEntries(t, r, batch, 1000)
	}
	close(stop)
	wg.Wait()
	expectEntries(t, r, dir, indexRange{r.head.First, kept + batch*batches})
}

func TestGoldenRecordFormatIsUnchanged(t *testing.T) {
	entry, sum := withChecksum(raft.Log{Index: 9, Term: 2, Data: []byte("abc"), AppendedAt: time.Unix(3, 4)})
	head := logHead{Committed: 8, Deleted: indexRange{1, 8}}
	head.add(entry.Index, sum)
	entries := []*raft.Log{entry, head.encode()}
	record := appendRecord(nil, entries)
	g := testenv.OpenGolden(t, "record")
	g.Check("record", record)
	head.WAL = wal.Cursor{File: 7, Next: 8200, Synced: 8192}
	g.Check("drained-head", head.encode().Data)

	if len(record) != recordBytes(entries) {
		t.Errorf("the record has %d bytes, but %d were predicted", len(record), recordBytes(entries))
	}
	for length := range record {
		if _, _, err := decodeRecord(record[:length]); err == nil {
			t.Fatalf("the first %d bytes are accepted", length)
		}
	}
}

// drainAround runs a drain, during which a write takes place.
func drainAround(t *testing.T, r *Log, write func()) {
	t.Helper()
	b := r.backlog()
	write()
	r.storing.Lock()
	defer r.storing.Unlock()
	must(t, r.drainBacklog(b))
}

func TestEntryAppendedDuringADrainSurvivesARestart(t *testing.T) {
	dir := t.TempDir()
	r := withoutDrains(walLogOf(t, dir, 1))
	appendEntries(t, r, 1, 1)
	drainAround(t, r, func() { appendEntries(t, r, 1, 1) })
	expectEntries(t, reopen(t, r), dir, indexRange{1, 3})
}

func TestRecordAppendedDuringADrainIsNeverOverwritten(t *testing.T) {
	const size = 900_000 // The file has room for four such records.
	dir := t.TempDir()
	r := withoutDrains(walLogOf(t, dir, 1))
	appendEntries(t, r, 1, 1)
	drainAround(t, r, func() { appendEntries(t, r, 1, size) })
	for range 4 {
		appendEntries(t, r, 1, size)
	}
	expectEntries(t, reopen(t, r), dir, indexRange{1, 7})
}

func TestEntryReplacedDuringADrainKeepsItsNewContents(t *testing.T) {
	r := withoutDrains(walLogOf(t, t.TempDir(), 1))
	appendEntries(t, r, 1, 1)
	drainAround(t, r, func() { must(t, r.StoreLog(&raft.Log{Index: 2, Term: 9})) })
	must(t, r.drain())
	var l raft.Log
	if must(t, reopen(t, r).GetLog(2, &l)); l.Term != 9 {
		t.Errorf("got %+v", l)
	}
}

// A start that cannot drain stands for one that is killed before its drain.
func TestStartThatCannotDrainErasesNothing(t *testing.T) {
	dir := t.TempDir()
	r := walLogOf(t, dir, 10)
	synced, err := os.ReadFile(walPath(r.path))
	must(t, err)
	must(t, r.markDeleted(indexRange{6, 10}))
	must(t, r.Close())

	failed := errors.New("the file cannot be opened")
	if _, err := open(dir, false, func(string, wal.Cursor) (*wal.File, error) { return nil, failed }); !errors.Is(err, failed) {
		t.Fatal(err)
	}
	must(t, os.WriteFile(walPath(r.path), synced, 0o600)) // A power cut loses the record of the deletion.
	expectEntries(t, r, dir, indexRange{1, 10})
}

func TestLogGoesOnUnfencedIfTheWALCannotBeCreated(t *testing.T) {
	dir := t.TempDir()
	r := logOf(t, dir, 1)
	must(t, os.MkdirAll(filepath.Join(walPath(r.path), "obstacle"), 0o700))
	if r.EnableWAL(func() error { t.Error("older releases are fenced off without a file"); return nil }) == nil {
		t.Fatal("no error")
	}
	appendEntries(t, r, 1, 1)
	must(t, os.RemoveAll(walPath(r.path)))
	must(t, r.EnableWAL(noFence))
	appendEntries(t, r, 1, 1)
	expectEntries(t, r, dir, indexRange{1, 3})
}

func TestWALIsNotReplacedAfterAFailedWrite(t *testing.T) {
	r, failed := logOf(t, t.TempDir(), 1), errors.New("the disk is full")
	t.Cleanup(func() { r.Close() })
	r.openWAL = func(string, wal.Cursor) (*wal.File, error) { return nil, failed }
	var versions [2][]byte
	for i := range versions {
		err := r.EnableWAL(noFence)
		if !errors.Is(err, failed) {
			t.Fatal(err)
		}
		versions[i], err = os.ReadFile(walPath(r.path))
		must(t, err)
	}
	if !bytes.Equal(versions[0], versions[1]) {
		t.Error("the second attempt has replaced a file that raft.db may name")
	}
}

func TestOnlyTheToolsAcceptDamageInAnUnusedSector(t *testing.T) {
	dir := t.TempDir()
	r := walLogOf(t, dir, 1)
	appendEntries(t, r, 2, 1)
	must(t, r.Close())
	b, err := os.ReadFile(walPath(r.path))
	must(t, err)
	b[len(b)-1] ^= 1
	must(t, os.WriteFile(walPath(r.path), b, 0o600))
	if _, err := Open(dir, false); !errors.As(err, new(*format.CorruptError)) {
		t.Errorf("the store starts on a failing disk: %v", err)
	}
	expectEntries(t, r, dir, indexRange{1, 3})
}
