package disk

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv/property"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
	"github.com/seqsvr/seqsvr/storesvr/disk/snapshots"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

const testSections = 8

func testMeta() *state.Meta {
	return &state.Meta{
		Out:      map[sets.MoveID]*state.Outgoing{},
		In:       map[sets.MoveID]*state.Incoming{},
		Genesis:  state.Genesis{Cluster: "c", ClusterID: "id-1", Set: "s1", Sections: testSections, Spaces: terms.DefaultSpaces()},
		Sections: make([]state.SectionState, testSections),
		Sessions: map[terms.SessionID]*state.SessionState{},
		Stores:   map[string]state.StoreNode{},
		Draining: map[string]bool{},
	}
}

func openTest(t testing.TB, dir string, o Options) *Store {
	t.Helper()
	if err := Create(dir); err != nil {
		t.Fatal(err)
	}
	s, err := Open(dir, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s
}

func mustClose(t testing.TB, s *Store) {
	t.Helper()
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
}

func uid(n uint64) terms.Key { return terms.Key{Space: 1, Hi: n} }

func drawKey(rt *rapid.T, what string) terms.Key {
	n := rapid.Uint64Range(0, 5000).Draw(rt, what)
	if n%4 == 0 {
		return terms.Key{Space: 2, Hi: n << 50, Lo: 7}
	}
	return uid(n)
}

func rec(n terms.Seq) state.Record { return state.Record{Floor: n, Bound: n + 10, Epoch: 1} }

func recordsOf(m *state.MapKeys, wants func(terms.Key) bool) (out []KeyRecord) {
	m.Each(func(k terms.Key, r state.Record) bool {
		if wants(k) {
			out = append(out, KeyRecord{Key: k, Record: r, Gaps: m.Gaps(k)})
		}
		return true
	})
	return out
}

func readAll(s *Store, f Filter, limit int) (all []KeyRecord) {
	for after, done := (terms.Key{}), false; !done; {
		var page []KeyRecord
		page, after, done = s.Cut(f, after, limit).Read()
		all = append(all, page...)
	}
	return all
}

func churn(rt *rapid.T, s *Store, want *state.MapKeys, index *uint64) {
	for range rapid.IntRange(0, 4).Draw(rt, "churn") {
		k := drawKey(rt, "churned")
		*index++
		if rapid.Bool().Draw(rt, "delete") {
			s.Delete(k)
			want.Delete(k)
		} else {
			g := []state.Gap{{From: 1, To: terms.Seq(*index), Cause: state.CauseAdvance}}
			r := rec(terms.Seq(*index))
			s.PutGaps(k, g)
			s.Put(k, r)
			want.PutGaps(k, g)
			want.Put(k, r)
		}
		s.Commit(*index, testMeta())
	}
	if rapid.Bool().Draw(rt, "flush") {
		if err := s.Flush(rt.Context(), *index, testMeta()); err != nil {
			rt.Fatal(err)
		}
	}
}

func TestReadsSeeLatestChangeInMemoryOrOnDisk(t *testing.T) {
	testenv.Slow(t)
	property.Check(t, func(rt *rapid.T) {
		dir, err := os.MkdirTemp("", "disk")
		if err != nil {
			t.Fatal(err)
		}
		defer os.RemoveAll(dir)
		o := Options{FlushKeys: rapid.IntRange(1, 20).Draw(rt, "flush")}
		s := openTest(t, dir, o)
		rt.Cleanup(func() { s.Close() })
		want := state.NewMapKeys()
		index := uint64(0)
		for range rapid.IntRange(1, 60).Draw(rt, "steps") {
			k := drawKey(rt, "key")
			switch rapid.IntRange(0, 9).Draw(rt, "do") {
			case 0:
				g := []state.Gap{{From: 1, To: terms.Seq(index + 1), Cause: state.CauseAdvance}}
				s.PutGaps(k, g)
				want.PutGaps(k, g)
				if r, known := want.Get(k); !known {
					s.Put(k, r)
					want.Put(k, r)
				}
				index++
				s.Commit(index, testMeta())
			case 1:
				if err := s.Flush(t.Context(), index, testMeta()); err != nil {
					rt.Fatal(err)
				}
				mustClose(t, s)
				s = openTest(t, dir, o)
				if applied, _, err := s.Load(); err != nil || applied != index {
					rt.Fatalf("after a flush at %d the file is at %d, %v", index, applied, err)
				}
			case 2:
				sec := terms.Section(rapid.IntRange(0, testSections-1).Draw(rt, "section"))
				got := readAll(s, Filter{Sections: testSections, Of: map[terms.Section]bool{sec: true}}, rapid.IntRange(1, 7).Draw(rt, "limit"))
				exp := recordsOf(want, func(k terms.Key) bool { return k.Section(testSections) == sec })
				if !reflect.DeepEqual(got, exp) {
					rt.Fatalf("scan of section %d: got %v, want %v", sec, got, exp)
				}
			case 3:
				lo := rapid.Uint64Range(0, 5000).Draw(rt, "lo")
				r := sets.Range{Space: 1, Lo: terms.Position(lo), Last: terms.Position(lo + rapid.Uint64Range(0, 3000).Draw(rt, "length"))}
				if rapid.Bool().Draw(rt, "names") {
					r = sets.Range{Space: 2, Lo: r.Lo << 50, Last: r.Last << 50}
				}
				limit := rapid.IntRange(1, 7).Draw(rt, "limit")
				for after, done := (terms.Key{}), false; !done; {
					cut := s.Cut(Filter{Within: &r}, after, limit)
					// The writes below happen after the scan started, so the scan must not return
					// them.
					before := want.Clone()
					rt.Cleanup(cut.Close)
					churn(rt, s, want, &index)
					var page []KeyRecord
					from := after
					page, after, done = cut.Read()
					if len(page) > limit {
						rt.Fatalf("a page of %d has %d records", limit, len(page))
					}
					upTo := func(last terms.Key, all bool) []KeyRecord {
						return recordsOf(before, func(k terms.Key) bool {
							return r.Contains(k.Space, k.Position()) && (from == terms.Key{} || k.Compare(from) > 0) && (all || k.Compare(last) <= 0)
						})
					}
					exp := upTo(after, done)
					if !reflect.DeepEqual(page, exp) {
						rt.Fatalf("page of %v after %v: got %v, want %v", r, from, page, exp)
					}
				}
			case 4:
				want.Each(func(old terms.Key, _ state.Record) bool {
					k = old
					return rapid.Bool().Draw(rt, "another")
				})
				s.Delete(k)
				want.Delete(k)
				index++
				s.Commit(index, testMeta())
			default:
				r := rec(terms.Seq(index))
				s.Put(k, r)
				want.Put(k, r)
				index++
				s.Commit(index, testMeta())
			}
			got, ok := s.Get(k)
			exp, eok := want.Get(k)
			if got != exp || ok != eok || !slices.Equal(s.Gaps(k), want.Gaps(k)) {
				rt.Fatalf("key %v: got %v %v %v, want %v %v %v", k, got, ok, s.Gaps(k), exp, eok, want.Gaps(k))
			}
		}
	})
}

func TestCrashNeverLeavesPartlyAppliedEntryOnDisk(t *testing.T) {
	dir := t.TempDir()
	s := openTest(t, dir, Options{FlushKeys: 7, HardKeys: 14})
	// Each Raft entry changes two keys. The file must contain both changes or neither.
	for i := uint64(1); i <= 500; i++ {
		s.Put(uid(i), rec(terms.Seq(i)))
		s.Put(uid(i+1), rec(terms.Seq(i)))
		s.Commit(i, testMeta())
	}
	mustClose(t, s) // closing without a flush simulates a crash
	s = openTest(t, dir, Options{})
	applied, meta, err := s.Load()
	if err != nil || applied == 0 || meta == nil {
		t.Fatalf("applied %d, meta %v, %v: want something flushed", applied, meta, err)
	}
	for i := uint64(1); i <= 501; i++ {
		want := state.Record{}
		if i <= applied {
			want = rec(terms.Seq(i))
		} else if i == applied+1 {
			want = rec(terms.Seq(applied))
		}
		if got, ok := s.Get(uid(i)); got != want || ok != (want != state.Record{}) {
			t.Fatalf("applied %d: key %d is %v, want %v", applied, i, got, want)
		}
	}
}

func TestCommitBlocksWhenTooManyKeysAreUnflushed(t *testing.T) {
	s := openTest(t, t.TempDir(), Options{FlushKeys: 10, HardKeys: 20})
	for i := uint64(1); i <= 2000; i++ {
		s.Put(uid(i), rec(1))
		s.Commit(i, testMeta())
		if d := s.Dirty(); d >= 30 {
			t.Fatalf("%d keys are dirty, the limit is 20", d)
		}
	}
}

type mapSource struct {
	applied uint64
	meta    *state.Meta
	keys    *state.MapKeys
}

func (m *mapSource) Head() (uint64, *state.Meta) { return m.applied, m.meta }

func (m *mapSource) Each(f func(terms.Key, state.Record, []state.Gap) error) (err error) {
	m.keys.Each(func(k terms.Key, r state.Record) bool { err = f(k, r, m.keys.Gaps(k)); return err == nil })
	return err
}

func fill(s *Store, from, to uint64) {
	for i := from; i <= to; i++ {
		s.Put(uid(i*7), rec(terms.Seq(i)))
		if i%10 == 0 {
			s.PutGaps(uid(i*7), []state.Gap{{From: 1, To: 2, Cause: state.CauseMachineLoss}})
		}
		s.Commit(i, testMeta())
	}
}

func TestSnapshotExcludesLaterWrites(t *testing.T) {
	s := openTest(t, t.TempDir(), Options{FlushKeys: 50})
	fill(s, 1, 1000)
	v, err := s.Snapshot(1000, testMeta())
	if err != nil {
		t.Fatal(err)
	}
	for i := uint64(1); i <= 1000; i++ { // overwrite the same keys while the view is open
		s.Put(uid(i*7), rec(9999))
		s.Commit(1000+i, testMeta())
	}
	var b bytes.Buffer
	sum, err := snapshots.Write(&b, v)
	if err != nil {
		t.Fatal(err)
	}
	v.Close()
	v.Close()
	if sum.Records != 1000 || sum.Applied != 1000 {
		t.Fatalf("summary %+v", sum)
	}
	o := openTest(t, t.TempDir(), Options{})
	fill(o, 1, 3)
	o.Put(uid(1), rec(1))
	got, err := o.Restore(bytes.NewReader(b.Bytes()), nil)
	if err != nil {
		t.Fatal(err)
	}
	if got.Records != 1000 || got.Applied != 1000 || got.Checksum != sum.Checksum {
		t.Fatalf("restored %+v, written %+v", got, sum)
	}
	if _, ok := o.Get(uid(1)); ok {
		t.Fatal("a key of before the restore is still there")
	}
	for i := uint64(1); i <= 1000; i++ {
		if r, _ := o.Get(uid(i * 7)); r != rec(terms.Seq(i)) {
			t.Fatalf("key %d is %v", i*7, r)
		}
		if n := len(o.Gaps(uid(i * 7))); (n == 1) != (i%10 == 0) {
			t.Fatalf("key %d has %d gaps", i*7, n)
		}
	}
	if applied, meta, err := o.Load(); err != nil || applied != 1000 || meta.Genesis.ClusterID != "id-1" {
		t.Fatalf("applied %d %v %v", applied, meta, err)
	}
}

// within fails the test if f does not return within 10 seconds.
func within(t *testing.T, what string, f func()) {
	t.Helper()
	done := make(chan struct{})
	go func() { defer close(done); f() }()
	select {
	case <-done:
	case <-time.After(10 * time.Second):
		t.Fatalf("%s does not end", what)
	}
}

// Raft can hold a snapshot open while it waits for a restore. If the restore in turn waited for the
// snapshot to be closed, the two would deadlock.
func TestSnapshotRestoreDoesNotWaitForOpenReaders(t *testing.T) {
	s := openTest(t, t.TempDir(), Options{})
	fill(s, 1, 100)
	var b bytes.Buffer
	v, err := s.Snapshot(100, testMeta())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := snapshots.Write(&b, v); err != nil {
		t.Fatal(err)
	}
	s.Put(uid(7), rec(9999))
	s.Commit(101, testMeta())
	within(t, "the restore", func() {
		if _, err := s.Restore(&b, nil); err != nil {
			t.Error(err)
		}
	})
	if r, _ := s.Get(uid(7)); r != rec(1) {
		t.Fatalf("not restored: %v", r)
	}
	n := 0
	if err := v.Each(func(terms.Key, state.Record, []state.Gap) error { n++; return nil }); err != nil || n != 100 {
		t.Fatalf("the view of the replaced file has %d records: %v", n, err)
	}
	v.Close()
	within(t, "closing", func() { mustClose(t, s) })
}

// After a restore, the store waits for readers of the old file to finish. It must not wait on a
// mutex, because that stops the fake clock in synctest-based tests.
func TestOpenSnapshotDoesNotBlockFakeClockAfterRestore(t *testing.T) {
	stuck := time.AfterFunc(30*time.Second, func() { panic("simulated time stands still") })
	defer stuck.Stop()
	synctest.Test(t, func(t *testing.T) {
		s := openTest(t, t.TempDir(), Options{})
		fill(s, 1, 100)
		v, err := s.Snapshot(100, testMeta())
		if err != nil {
			t.Fatal(err)
		}
		var b bytes.Buffer
		if _, err := snapshots.Write(&b, v); err != nil {
			t.Fatal(err)
		}
		if _, err := s.Restore(&b, nil); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Hour)
		v.Close()
		mustClose(t, s)
	})
}

// When the file outgrows its memory mapping, bbolt waits for all read transactions to end.
func TestCachedReadTransactionDoesNotBlockFileGrowth(t *testing.T) {
	o := stateOptions()
	o.InitialMmapSize = 0
	dir := t.TempDir()
	small, err := format.OpenBolt(filepath.Join(dir, format.StateFile), o)
	if err == nil {
		err = errors.Join(initState(small), small.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
	s := openTest(t, dir, Options{})
	if err := s.db.Close(); err != nil {
		t.Fatal(err)
	}
	s.mapped = 32 << 10
	if s.db, err = format.OpenBolt(s.path, o); err != nil {
		t.Fatal(err)
	}
	for round := range uint64(4) {
		s.Get(uid(1 << 30)) // a lookup leaves a read transaction open, which must not block the flush
		for i := range uint64(5000) {
			s.Put(uid(round*5000+i), rec(1))
		}
		within(t, "the flush", func() {
			if err := s.Flush(t.Context(), round+1, testMeta()); err != nil {
				t.Error(err)
			}
		})
	}
	if r, ok := s.Get(uid(7)); !ok || r != rec(1) {
		t.Fatalf("%v %v", r, ok)
	}
}

func TestRestoreOfBadSnapshotKeepsOldState(t *testing.T) {
	testenv.Slow(t)
	src := &mapSource{applied: 5, meta: testMeta(), keys: state.NewMapKeys()}
	for i := range uint64(20) {
		src.keys.Put(uid(i), rec(1))
	}
	src.keys.PutGaps(uid(1), []state.Gap{{From: 1, To: 1, Cause: state.CauseAdvance}})
	var b bytes.Buffer
	if _, err := snapshots.Write(&b, src); err != nil {
		t.Fatal(err)
	}
	good := b.Bytes()
	dir := t.TempDir()
	s := openTest(t, dir, Options{})
	s.Put(uid(77), rec(7))
	s.Commit(1, testMeta())
	refuse := func(what string, bad []byte) {
		t.Helper()
		_, err := s.Restore(bytes.NewReader(bad), nil)
		if _, ok := errors.AsType[*format.SnapshotError](err); !ok {
			t.Fatalf("%s: %v, want a SnapshotError", what, err)
		}
	}
	for n := 0; n < len(good); n += 5 {
		refuse("cut short", good[:n])
	}
	for n := 0; n < len(good); n += 3 {
		bad := bytes.Clone(good)
		bad[n] ^= 1 << (n % 8)
		refuse("flipped bit", bad)
	}
	refuse("bytes after the end", append(bytes.Clone(good), 0))
	wrong := errors.New("another cluster")
	if _, err := s.Restore(bytes.NewReader(good), func(uint64, *state.Meta) error { return wrong }); !errors.Is(err, wrong) {
		t.Fatalf("the check was not heard: %v", err)
	}
	if r, ok := s.Get(uid(77)); !ok || r != rec(7) {
		t.Fatal("the old state is gone")
	}
	if _, err := os.Stat(filepath.Join(dir, format.StateFile+restoreSuffix)); !os.IsNotExist(err) {
		t.Fatalf("the failed restore left its file: %v", err)
	}
	if _, err := s.Restore(bytes.NewReader(good), nil); err != nil {
		t.Fatal(err)
	}
	if r, ok := s.Get(uid(3)); !ok || r != rec(1) {
		t.Fatal("the good snapshot was not taken")
	}
}

func TestFailedFlushIsReportedAndPreventsFurtherCommits(t *testing.T) {
	failed := make(chan error, 1)
	s := openTest(t, t.TempDir(), Options{FlushKeys: 1, Failed: func(err error) { failed <- err }})
	s.db.Close() // every write fails from now on
	s.Put(uid(1), rec(1))
	s.Commit(1, testMeta())
	var ie *format.IOError
	if err := <-failed; !errors.As(err, &ie) {
		t.Fatalf("%T %v", err, err)
	}
	if err := s.Flush(t.Context(), 1, testMeta()); !errors.As(err, &ie) {
		t.Fatalf("flush: %v", err)
	}
	defer func() {
		if err, ok := recover().(error); !ok || !errors.As(err, &ie) {
			t.Fatalf("recovered %v", err)
		}
	}()
	s.Commit(2, testMeta())
	t.Fatal("applying goes on")
}

// Replicas receive the same writes, so with a fixed threshold they would all flush at once.
func TestFlushThresholdIsRandomized(t *testing.T) {
	for _, c := range []struct {
		draw float64
		at   int // number of dirty keys at which the flush starts
	}{{0, 100}, {0.5, 150}, {0.99, 199}} {
		s := openTest(t, t.TempDir(), Options{FlushKeys: 100, Spread: func() float64 { return c.draw }})
		meta := &state.Meta{}
		for i := range 250 {
			s.Put(terms.Key{Space: 1, Hi: uint64(i)}, state.Record{Floor: 1, Bound: 1})
			s.Commit(uint64(i+1), meta)
			s.mu.Lock()
			scheduled := s.waiting+s.active.len() == 0
			s.mu.Unlock()
			if scheduled != (i+1 == c.at) {
				t.Fatalf("drawn %v: flush scheduled %v with %d dirty keys", c.draw, scheduled, i+1)
			}
			if scheduled {
				break
			}
		}
	}
}

// If its newest header is damaged, bbolt silently reverts to the state before the last flush.
func TestStoreDetectsRollbackOfStateFile(t *testing.T) {
	for name, use := range map[string]func(*Store) error{
		"lookup": func(s *Store) error { s.Get(uid(7)); return nil },
		"cut":    func(s *Store) error { s.Cut(Filter{}, terms.Key{}, 10).Close(); return nil },
		"flush":  func(s *Store) error { return s.Flush(t.Context(), 3, testMeta()) },
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			s := openTest(t, dir, Options{})
			var before []byte
			for i := range uint64(2) {
				s.Put(uid(7), rec(terms.Seq(10*i)))
				err := s.Flush(t.Context(), i+1, testMeta())
				if err == nil && i == 0 {
					before, err = os.ReadFile(s.path)
				}
				if err != nil {
					t.Fatal(err)
				}
			}
			writeInto(t, s.path, before)
			if err := catchPanic(t, func() error { return use(s) }); !errors.As(err, new(*format.CorruptError)) {
				t.Errorf("it went on with the older state: %v", err)
			}
		})
	}
}
