package disk

import (
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/requestlog"
)

func nameKey(n uint64) terms.Key { return terms.Key{Space: 2, Hi: n * 0x9e3779b97f4a7c15, Lo: n + 1} }

func everyKey(terms.Key) bool { return true }

func scatter(rng *rand.Rand, s *Store, want *state.MapKeys) {
	old := recordsOf(want, everyKey)
	from := rng.IntN(len(old)/2 + 1)
	for range 600 {
		k, n := nameKey(rng.Uint64N(3000)), terms.Seq(10+rng.IntN(1000))
		if rng.IntN(3) == 0 {
			k = uid(rng.Uint64N(3000))
		}
		_, known := want.Get(k)
		for _, keys := range []state.Keys{s, want} {
			if !known || n%10 != 0 {
				keys.Put(k, state.Record{Floor: 1000 + n, Bound: 1000 + n})
			}
			if n%5 == 0 {
				keys.PutGaps(k, []state.Gap{{From: 1, To: n, Cause: state.CauseAdvance}})
			}
		}
	}
	for _, kr := range old[from:][:len(old)/2] {
		s.Delete(kr.Key)
		want.Delete(kr.Key)
	}
}

func checkContents(t *testing.T, s *Store, want *state.MapKeys) {
	t.Helper()
	if got, want := readAll(s, Filter{}, 500), recordsOf(want, everyKey); !reflect.DeepEqual(got, want) {
		t.Fatalf("the scan differs: %d records, want %d", len(got), len(want))
	}
	for n := range uint64(3000) {
		for _, k := range []terms.Key{nameKey(n), uid(n)} {
			got, known := s.Get(k)
			if r, exists := want.Get(k); got != r || known != exists {
				t.Fatalf("key %v: %+v, %v; want %+v, %v", k, got, known, r, exists)
			}
		}
	}
	// Lookups in key order take a shorter path. Each stored key is followed by one that is missing.
	for _, kr := range recordsOf(want, everyKey) {
		for _, k := range []terms.Key{kr.Key, {Space: kr.Key.Space, Hi: kr.Key.Hi + 1<<blockShift, Lo: 1 << 62}} {
			got, known := s.Get(k)
			if r, exists := want.Get(k); got != r || known != exists {
				t.Fatalf("in order, key %v: %+v, %v; want %+v, %v", k, got, known, r, exists)
			}
		}
	}
}

// manualFlush stops the background writer, saves all pending changes in the journal, and begins a
// flush for the test to run.
func manualFlush(t *testing.T, s *Store, index uint64, meta *state.Meta) *flush {
	t.Helper()
	s.close()
	s.wg.Wait()
	s.freeze(headOf(index, meta))
	noError(t, s.checkpoint(s.savable()))
	s.adopt(s.newFlush(s.runs))
	return s.writer.flush
}

// crashAfterStep runs one transaction of a flush, and copies the data directory as a crash would
// leave it.
func crashAfterStep(t *testing.T, f *flush) string {
	t.Helper()
	noError(t, f.transact(6))
	return crashed(t, f.s)
}

func crashed(t *testing.T, s *Store) string {
	t.Helper()
	dir := t.TempDir()
	noError(t, os.CopyFS(dir, os.DirFS(filepath.Dir(s.path))))
	return dir
}

func TestFlushSurvivesCrashAfterEachTransaction(t *testing.T) {
	testenv.Slow(t)
	rng, want, dir := testenv.Rand(1, 2), state.NewMapKeys(), t.TempDir()
	for index := uint64(1); index <= 4; index++ {
		s := openTest(t, dir, Options{})
		scatter(rng, s, want)
		steps := 0
		for f := manualFlush(t, s, index, testMeta()); f.next.more(); steps++ {
			restarted := openTest(t, crashAfterStep(t, f), Options{})
			checkContents(t, s, want)
			if applied, _, err := restarted.Load(); err != nil || applied != index {
				t.Fatalf("applied index %d, %v; want %d", applied, err, index)
			}
			checkContents(t, restarted, want)
			noError(t, restarted.Flush(t.Context(), index, testMeta()))
			checkContents(t, restarted, want)
			mustClose(t, restarted)
		}
		if steps < 3 {
			t.Fatalf("the flush took only %d transactions", steps)
		}
		mustClose(t, s)
	}
}

// Checkpoints go on during a flush. The end of the flush must keep their changes in the journal.
func TestCheckpointsBetweenTheStepsOfAFlushSurviveCrashes(t *testing.T) {
	testenv.Slow(t)
	rng, want := testenv.Rand(5, 6), state.NewMapKeys()
	s := openTest(t, t.TempDir(), Options{})
	scatter(rng, s, want)
	f := manualFlush(t, s, 1, testMeta())
	for index := uint64(2); f.next.more(); index++ {
		scatter(rng, s, want)
		s.freeze(headOf(index, testMeta()))
		noError(t, s.checkpoint(s.savable()))
		restarted := openTest(t, crashAfterStep(t, f), Options{})
		checkContents(t, s, want)
		checkContents(t, restarted, want)
		mustClose(t, restarted)
	}
}

func TestRequestIDsSnapshotsAndScansStartNoFlush(t *testing.T) {
	s, meta := openTest(t, t.TempDir(), Options{}), testMeta()
	for index := uint64(1); index <= 100; index++ {
		s.Put(nameKey(index), rec(5))
		for n := range uint64(3000) {
			meta.Requests.Add(requestlog.RequestOf(uid(index*3000+n), [16]byte{}).Answered(1, 1))
		}
		s.Commit(index, meta)
		s.Cut(Filter{}, terms.Key{}, 1).Close()
		if index%50 == 0 {
			view, err := s.Snapshot(index, meta)
			noError(t, err)
			view.Close()
		}
	}
	noError(t, s.Checkpoint(t.Context(), 100, meta))
	if flushes, _ := s.Flushes(); flushes != 0 || s.Dirty() != 100 {
		t.Errorf("%d flushes, %d dirty keys", flushes, s.Dirty())
	}
	applied, saved, err := openTest(t, crashed(t, s), Options{}).Load()
	if err != nil || applied != 100 || saved.Requests.Len() != 300_000 {
		t.Errorf("applied %d, %v", applied, err)
	}
}

// Few keys need little memory, but a restart has to read all their changes.
func TestJournalOfHotKeysIsFlushed(t *testing.T) {
	s := openTest(t, t.TempDir(), Options{FlushKeys: 100, Spread: func() float64 { return 0 }})
	for index := uint64(1); index <= 11; index++ {
		for n := range uint64(10) {
			s.Put(uid(n), rec(terms.Seq(index)))
		}
		s.Commit(index, testMeta())
		noError(t, s.Checkpoint(t.Context(), index, testMeta()))
	}
	s.mu.Lock()
	noError(t, s.await(t.Context(), func() bool { return s.flushes == 0 }))
	s.mu.Unlock()
	if flushes, _ := s.Flushes(); flushes != 1 {
		t.Errorf("%d flushes", flushes)
	}
}

func TestVerificationCountsKeysFromInterruptedFlush(t *testing.T) {
	dir := populatedDir(t)
	before, err := VerifyState(dir)
	noError(t, err)
	s := openTest(t, dir, Options{})
	applied, meta, err := s.Load()
	noError(t, err)
	for n := range uint64(1000) {
		s.Put(nameKey(n), state.Record{Floor: 5, Bound: 5})
	}
	f := manualFlush(t, s, applied, meta)
	if after, err := VerifyState(crashAfterStep(t, f)); err != nil || !f.next.more() || after.Keys != before.Keys+1000 {
		t.Fatalf("%d keys, %v, flush done: %v; want %d", after.Keys, err, !f.next.more(), before.Keys+1000)
	}
}

func TestOpenRejectsDamagedFlushJournal(t *testing.T) {
	second := []byte{0, 0, 0, 2}
	for name, damage := range map[string]func(*bbolt.Tx) error{
		"lost bucket": func(tx *bbolt.Tx) error { return tx.DeleteBucket(bucketJournal) },
		"lost bucket and checksum": func(tx *bbolt.Tx) error {
			return errors.Join(tx.DeleteBucket(bucketJournal), tx.Bucket(format.BucketMeta).Delete(keyJournal))
		},
		"lost chunk":  func(tx *bbolt.Tx) error { return tx.Bucket(bucketJournal).Delete(second) },
		"short chunk": func(tx *bbolt.Tx) error { return tx.Bucket(bucketJournal).Put(second, []byte{1}) },
		"flipped bit": func(tx *bbolt.Tx) error {
			chunk := append([]byte(nil), tx.Bucket(bucketJournal).Get(second)...)
			chunk[5] ^= 1
			return tx.Bucket(bucketJournal).Put(second, chunk)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := openTest(t, t.TempDir(), Options{})
			scatter(testenv.Rand(3, 4), s, state.NewMapKeys())
			dir := crashAfterStep(t, manualFlush(t, s, 1, testMeta()))
			db, err := format.OpenBolt(filepath.Join(dir, format.StateFile), stateOptions())
			noError(t, err)
			noError(t, errors.Join(db.Update(damage), db.Close()))
			if _, err := Open(dir, Options{}); !errors.As(err, new(*format.CorruptError)) {
				t.Fatalf("Open: %v", err)
			}
		})
	}
}

func TestBulkLoadOfNamedKeysStaysWithinMemoryAndDiskLimits(t *testing.T) {
	testenv.Slow(t)
	const keys, batch, limit = 100_000, 500, 20_000
	s := openTest(t, t.TempDir(), Options{HardKeys: limit, Spread: func() float64 { return 0.99 }})
	for n := uint64(1); n <= keys; n++ {
		if s.Put(nameKey(n), rec(57)); n%batch == 0 {
			s.Commit(n, testMeta())
			if dirty := s.Dirty(); dirty > limit+2*batch {
				t.Fatalf("%d dirty keys, the limit is %d", dirty, limit)
			}
		}
	}
	noError(t, s.Flush(t.Context(), keys, testMeta()))
	noError(t, s.db.View(func(tx *bbolt.Tx) error {
		if perKey := tx.Bucket(format.BucketRecords).Stats().LeafAlloc / keys; perKey > 40 {
			t.Errorf("%d bytes of pages per name, want at most 40", perKey)
		}
		if tx.Bucket(bucketJournal) != nil {
			t.Error("the journal outlived its flush")
		}
		return nil
	}))
}

func TestLookupFindsHashedKeysStoredBetweenIntegerKeys(t *testing.T) {
	s := openTest(t, t.TempDir(), Options{})
	keys := []terms.Key{uid(1), {Space: 1, Hi: 200, Lo: 9}, uid(201), {Space: 1, Hi: 202, Lo: 9}, {Space: 1, Hi: 900, Lo: 9}}
	for _, k := range keys {
		s.Put(k, rec(terms.Seq(k.Hi)))
	}
	noError(t, s.Flush(t.Context(), 1, testMeta()))
	for _, k := range keys {
		if got, _ := s.Get(k); got != rec(terms.Seq(k.Hi)) {
			t.Errorf("key %v: %+v", k, got)
		}
	}
}
