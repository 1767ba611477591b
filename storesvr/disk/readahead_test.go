package disk

import (
	"reflect"
	"slices"
	"testing"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// readAheadAnyway reads ahead as a store with a large file would.
func readAheadAnyway(s *Store, keys []terms.Key) {
	s.fileBytes.Store(readAheadBytes)
	s.ReadAhead(slices.Values(keys))
}

// lookUpTogether returns what reading ahead finds, without changing the store.
func lookUpTogether(s *Store, keys []terms.Key, pattern accessPattern) []lookup {
	var b lookupBatch
	b.reset(slices.Values(keys))
	s.searchMemory(&b)
	s.searchFile(&b, pattern)
	return b.lookups
}

// scatteredKeys returns all keys that scatter uses, and some beyond them.
func scatteredKeys() []terms.Key {
	keys := []terms.Key{{}, {Space: 9, Hi: 1<<64 - 1}}
	for n := range uint64(3000) {
		keys = append(keys, nameKey(n), uid(n))
	}
	return keys
}

func TestBatchLookupFindsTheNewestRecordInEveryPlace(t *testing.T) {
	s, want := openTest(t, t.TempDir(), Options{}), state.NewMapKeys()
	rng := testenv.Rand(1, 2)
	sorted := scatteredKeys()
	slices.SortFunc(sorted, terms.Key.Compare)
	check := func(place string) {
		for _, pattern := range []accessPattern{scatteredInCache, scatteredOnDisk, inKeyOrder} {
			for _, l := range lookUpTogether(s, slices.Concat(scatteredKeys(), sorted), pattern) {
				record, exists := want.Get(l.key)
				if (l.found.kind == present) != exists || l.found.record != record {
					t.Fatalf("%s, pattern %d, key %v: %+v, want %+v, %v", place, pattern, l.key, l.found, record, exists)
				}
			}
		}
	}
	check("empty")
	scatter(rng, s, want)
	noError(t, s.Flush(t.Context(), 1, testMeta()))
	check("file")
	scatter(rng, s, want)
	noError(t, manualFlush(t, s, 2, testMeta()).transact(6))
	check("running flush")
	for index := range uint64(4) {
		scatter(rng, s, want)
		s.freeze(headOf(3+index, testMeta()))
		noError(t, s.checkpoint(s.savable()))
		check("runs")
	}
	for range 3 {
		scatter(rng, s, want)
		check("tables")
		s.freeze(nil)
	}
}

func TestReadingAheadChangesNoResult(t *testing.T) {
	s, want := openTest(t, t.TempDir(), Options{}), state.NewMapKeys()
	for index := range uint64(4) { // the first time, the file is empty
		readAheadAnyway(s, scatteredKeys())
		if stored := len(recordsOf(want, everyKey)); s.active.len() < stored {
			t.Fatalf("%d of %d keys were read ahead", s.active.len(), stored)
		}
		scatter(testenv.Rand(7, index), s, want)
		readAheadAnyway(s, scatteredKeys())
		checkContents(t, s, want)
		save := s.Flush
		if index%2 == 1 {
			save = s.Checkpoint
		}
		noError(t, save(t.Context(), index+1, testMeta()))
		checkContents(t, openTest(t, crashed(t, s), Options{}), want)
	}
}

// Retries and refused calls read keys without writing any.
func TestKeysThatAreOnlyReadAheadStartACheckpoint(t *testing.T) {
	s := openTest(t, t.TempDir(), Options{FlushKeys: 1000})
	var keys []terms.Key
	for n := range uint64(600) {
		keys = append(keys, nameKey(n))
		s.Put(nameKey(n), rec(1))
	}
	noError(t, s.Flush(t.Context(), 1, testMeta()))
	readAheadAnyway(s, keys)
	before := s.active.len()
	s.Commit(2, testMeta())
	if before != len(keys) || s.active.len() != 0 {
		t.Errorf("the active table has %d keys before the commit, and %d after it", before, s.active.len())
	}
}

func TestBlockProvesAbsenceOnlyWithinItsRange(t *testing.T) {
	key := func(group uint64) terms.Key { return terms.Key{Space: 2, Hi: group << blockShift, Lo: 1} }
	var p packer
	p.add(&KeyRecord{Key: key(10), Record: rec(1)})
	p.add(&KeyRecord{Key: key(20), Record: rec(2)})
	p.encode(blockOf(key(10)), p.items, blockBytes)
	entry := format.Link{Key: blockOf(key(10)).key(), Value: p.block}
	for k, want := range map[terms.Key]recordChange{
		key(9):                            {},
		key(10):                           {rec(1), present},
		key(15):                           {kind: absent},
		key(20):                           {rec(2), present},
		key(21):                           {},
		{Space: 3, Hi: key(15).Hi, Lo: 1}: {},
	} {
		if got := provenBy(&entry, k); got != want {
			t.Errorf("key %v: %+v, want %+v", k, got, want)
		}
	}
}

func TestOnlyNeighbouringKeysAreDense(t *testing.T) {
	got := map[string]bool{}
	for name, keyOf := range map[string]func(uint64) terms.Key{
		"imported uids":   uid,
		"imported names":  func(n uint64) terms.Key { return terms.Key{Space: 2, Hi: n << 40, Lo: 1} },
		"scattered uids":  func(n uint64) terms.Key { return uid(n * 1000) },
		"scattered names": nameKey,
	} {
		var b lookupBatch
		for n := range uint64(2000) {
			b.lookups = append(b.lookups, lookup{key: keyOf(n)})
		}
		if b.isDense(300 << 20) {
			got[name] = true
		}
	}
	if want := map[string]bool{"imported uids": true, "imported names": true}; !reflect.DeepEqual(got, want) {
		t.Errorf("dense: %v, want %v", got, want)
	}
}

func TestDiskPressureFollowsTheShareOfLookupsThatRead(t *testing.T) {
	var p diskPressure
	for _, phase := range []struct {
		name           string
		entries, reads int
		wantHigh       bool
	}{
		{"rare reads", 1000, 5, false},
		{"frequent reads", 3, 50, true},
		{"a burst", 1, 1_000_000, true},
		{"one entry without reads", 1, 0, true},
		{"no more reads", 10, 0, false},
	} {
		for range phase.entries {
			p.note(p.diskReads+int64(phase.reads), 500)
		}
		if p.isHigh() != phase.wantHigh {
			t.Errorf("after %s: high is %v", phase.name, p.isHigh())
		}
	}
}
