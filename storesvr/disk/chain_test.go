package disk

import (
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"pgregory.net/rapid"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv/property"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

func TestStateChecksumDoesNotDependOnFlushTiming(t *testing.T) {
	digest := func(s *Store, f Filter) (sum uint64, keys int) {
		all := readAll(s, f, 100)
		return Digest(all), len(all)
	}
	var stores []*Store
	for i := range 2 {
		s := openTest(t, t.TempDir(), Options{FlushKeys: 50 + 300*i})
		stores = append(stores, s)
		for n := range uint64(1000) {
			k := uid(n * 37 % 600 << 4)
			s.Put(k, rec(terms.Seq(n)))
			s.PutGaps(k, []state.Gap{{From: 1, To: terms.Seq(n + 1), Cause: state.CauseAdvance}})
			if n%7 == 0 {
				s.Delete(uid(n * 11 % 600 << 4))
			}
			s.Commit(n+1, testMeta())
		}
	}
	within := sets.Range{Space: 1, Lo: 100 << 4, Last: 300 << 4}
	for _, f := range []Filter{{}, {Within: &within}} {
		a, n := digest(stores[0], f)
		if b, m := digest(stores[1], f); a != b || n != m || n == 0 {
			t.Fatalf("%x of %d keys, %x of %d", a, n, b, m)
		}
	}
	before, _ := digest(stores[0], Filter{})
	stores[0].Put(uid(32), rec(5))
	if after, _ := digest(stores[0], Filter{}); after == before {
		t.Fatal("another state has the same digest")
	}
}

func TestStateChecksumCoversEveryRecordField(t *testing.T) {
	r := KeyRecord{Key: uid(7), Record: state.Record{Floor: 5, Bound: 9, Epoch: 2}}
	was := Digest([]KeyRecord{r})
	for i := range reflect.TypeFor[state.Record]().NumField() {
		other := r
		switch f := reflect.ValueOf(&other.Record).Elem().Field(i); f.Kind() {
		case reflect.Bool:
			f.SetBool(!f.Bool())
		default:
			f.SetUint(f.Uint() + 1)
		}
		if Digest([]KeyRecord{other}) == was {
			t.Errorf("%+v has the digest of %+v", other.Record, r.Record)
		}
	}
}

// Runs of adjacent keys are added and deleted, so that a single flush empties whole pages.
func TestStateFileStaysValidAfterBulkInsertsAndDeletes(t *testing.T) {
	testenv.Slow(t)
	property.Check(t, func(rt *rapid.T) {
		dir, err := os.MkdirTemp("", "chain")
		if err != nil {
			rt.Fatal(err)
		}
		defer os.RemoveAll(dir)
		s := openTest(t, dir, Options{FlushKeys: 1 << 20})
		rt.Cleanup(func() { s.Close() })
		want := state.NewMapKeys()
		keyOf := func(uid bool, n uint64) terms.Key {
			if uid {
				return terms.Key{Space: 1, Hi: n << 8}
			}
			return terms.Key{Space: 2, Hi: n << 40, Lo: 1}
		}
		for index := uint64(1); index <= uint64(rapid.IntRange(1, 5).Draw(rt, "flushes")); index++ {
			for range rapid.IntRange(1, 4).Draw(rt, "runs") {
				uids, gone, gaps := rapid.Bool().Draw(rt, "uids"), rapid.Bool().Draw(rt, "gone"), rapid.Bool().Draw(rt, "gaps")
				from, step := rapid.Uint64Max(1500).Draw(rt, "from"), rapid.Uint64Range(1, 3).Draw(rt, "step")
				for i := range rapid.Uint64Max(700).Draw(rt, "length") {
					k := keyOf(uids, from+i*step)
					if gone {
						s.Delete(k)
						want.Delete(k)
						continue
					}
					s.Put(k, rec(terms.Seq(index)))
					want.Put(k, rec(terms.Seq(index)))
					if gaps {
						g := []state.Gap{{From: 1, To: terms.Seq(index), Cause: state.CauseAdvance}}
						s.PutGaps(k, g)
						want.PutGaps(k, g)
					}
				}
			}
			if err := s.Flush(t.Context(), index, testMeta()); err != nil {
				rt.Fatal(err)
			}
		}
		for n := range uint64(4000) {
			for _, k := range []terms.Key{keyOf(true, n), keyOf(false, n)} {
				got, ok := s.Get(k)
				exp, there := want.Get(k)
				if got != exp || ok != there || len(s.Gaps(k)) != len(want.Gaps(k)) {
					rt.Fatalf("key %v: %+v %v, want %+v %v", k, got, ok, exp, there)
				}
			}
		}
		if err := s.Close(); err != nil {
			rt.Fatal(err)
		}
		if err := checkStateFile(filepath.Join(dir, format.StateFile)); err != nil {
			rt.Fatal(err)
		}
	})
}
