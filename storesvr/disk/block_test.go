package disk

import (
	"bytes"
	"encoding/binary"
	"errors"
	"maps"
	"math"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"

	"go.etcd.io/bbolt"
	"pgregory.net/rapid"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv/property"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

func drawRecord(rt *rapid.T) state.Record {
	floor := rapid.Uint64Range(0, uint64(terms.MaxSeq)).Draw(rt, "floor") >> rapid.IntRange(0, 63).Draw(rt, "shift")
	r := state.Record{Floor: terms.Seq(floor), Bound: terms.Seq(floor), GapAtFloor: rapid.Bool().Draw(rt, "gap"), Moved: rapid.Bool().Draw(rt, "moved")}
	if rapid.Bool().Draw(rt, "raised") {
		r.Margins = terms.Seq(rapid.Uint64Range(0, uint64(terms.MaxSeq)).Draw(rt, "by") >> rapid.IntRange(0, 63).Draw(rt, "raised shift"))
	}
	if rapid.Bool().Draw(rt, "held") {
		r.Epoch = terms.Epoch(rapid.Uint64Min(1).Draw(rt, "epoch"))
		r.Bound += terms.Seq(rapid.Uint64Range(0, uint64(terms.MaxSeq)-floor).Draw(rt, "span"))
	}
	return r
}

func TestMergingChangesIntoStorageBlockMatchesReferenceMap(t *testing.T) {
	property.Check(t, func(rt *rapid.T) {
		id := blockID{space: 7, no: rapid.Uint64Max(1<<56-1).Draw(rt, "no")}
		var block []byte
		want := map[terms.Key]KeyRecord{}
		for range rapid.IntRange(1, 6).Draw(rt, "flushes") {
			g := newTable(0)
			for range rapid.IntRange(1, 40).Draw(rt, "changes") {
				k := terms.Key{Space: id.space, Hi: id.no<<blockShift + rapid.Uint64Max(1<<40).Draw(rt, "slot"), Lo: rapid.SampledFrom([]uint64{0, 0, 1, 1 << 60}).Draw(rt, "fingerprint")}
				kr := want[k]
				switch rapid.IntRange(0, 3).Draw(rt, "what") {
				case 0:
					g.delete(k)
					delete(want, k)
					continue
				case 1:
					kr.Gaps = []state.Gap{{From: 1, To: 2, Cause: state.CauseAdvance}}
					g.gaps[k] = kr.Gaps
				}
				kr.Key, kr.Record = k, drawRecord(rt)
				g.put(k, kr.Record)
				want[k] = kr
			}
			var p packer
			var changed []keyedChange
			for all := changesFrom([]*run{g.inOrder()}, terms.Key{}); all.more(); all.advance() {
				changed = append(changed, all.current())
			}
			if err := p.merge(blockReader{id, block}, changed); err != nil {
				rt.Fatal(err)
			}
			p.encode(id, p.items, math.MaxInt)
			block = p.block
			if len(want) == 0 {
				if len(block) != 0 {
					rt.Fatalf("%d bytes of nothing", len(block))
				}
				continue
			}
			got, err := id.records(nil, block)
			exp := slices.SortedFunc(maps.Values(want), func(a, b KeyRecord) int { return a.Key.Compare(b.Key) })
			if err != nil || !reflect.DeepEqual(got, exp) {
				rt.Fatalf("got %v, %v; want %v", got, err, exp)
			}
			for _, kr := range exp {
				if kept, err := (&blockReader{id, block}).find(kr.Key); err != nil || kept == nil {
					rt.Fatalf("key %v is not found: %v", kr.Key, err)
				}
			}
		}
	})
}

func TestMergeKeepsThePartOfAValueThatAChangeLeavesOut(t *testing.T) {
	old, changed := []state.Gap{{From: 1, To: 2, Cause: state.CauseAdvance}}, []state.Gap{{From: 3, To: 4, Cause: state.CauseAdvance}}
	k, record := uid(5), recordChange{rec(9), present}
	for name, c := range map[string]struct {
		change change
		want   KeyRecord
	}{
		"record":       {change{recordChange: record}, KeyRecord{k, rec(9), old}},
		"gaps":         {change{gaps: &changed}, KeyRecord{k, rec(5), changed}},
		"both":         {change{record, &changed}, KeyRecord{k, rec(9), changed}},
		"no more gaps": {change{record, new([]state.Gap)}, KeyRecord{k, rec(9), nil}},
	} {
		var before, after packer
		before.add(&KeyRecord{k, rec(5), old})
		before.encode(blockOf(k), before.items, math.MaxInt)
		noError(t, after.merge(blockReader{blockOf(k), before.block}, []keyedChange{{k, appendChange(nil, k, c.change)}}))
		after.encode(blockOf(k), after.items, math.MaxInt)
		if got, err := blockOf(k).records(nil, after.block); err != nil || !reflect.DeepEqual(got, []KeyRecord{c.want}) {
			t.Errorf("%s: %+v, %v; want %+v", name, got, err, c.want)
		}
	}
}

func TestBlockSearchFindsKeysOfEveryShapeAndNoOthers(t *testing.T) {
	rng := testenv.Rand(8, 9)
	for range 300 {
		var p packer
		k := terms.Key{Space: 1}
		for range 1 + rng.IntN(40) {
			k.Hi, k.Lo = k.Hi+2+rng.Uint64()>>(7+rng.IntN(57)), rng.Uint64N(3)
			p.items = append(p.items, item{k, bytes.Repeat([]byte{byte(rng.IntN(3))}, 1+rng.IntN(80))})
		}
		p.encode(blockID{space: 1}, p.items, math.MaxInt)
		find := func(k terms.Key) []byte {
			value, err := (&blockReader{blockID{space: 1}, p.block}).find(k)
			noError(t, err)
			return value
		}
		for _, it := range p.items {
			if !bytes.Equal(find(it.key), it.value) || find(terms.Key{Space: 1, Hi: it.key.Hi + 1}) != nil {
				t.Fatalf("key %v is not found, or its absent neighbour is", it.key)
			}
		}
	}
}

// FuzzBlock checks that arbitrary block contents are either rejected or decoded into valid records.
func FuzzBlock(f *testing.F) {
	id := blockID{space: 1, no: 3}
	encode := func(all ...KeyRecord) []byte {
		var p packer
		for i := range all {
			p.add(&all[i])
		}
		p.encode(id, p.items, math.MaxInt)
		return p.block
	}
	f.Add(encode(KeyRecord{Key: uid(3*128 + 4), Record: rec(5), Gaps: []state.Gap{{From: 1, To: 1, Cause: state.CauseAdvance}}},
		KeyRecord{Key: terms.Key{Space: 1, Hi: 900*128 + 5, Lo: 9}, Record: state.Record{Floor: 1, Bound: 1, Moved: true}}))
	f.Fuzz(func(t *testing.T, in []byte) {
		_, _ = (&blockReader{id, in}).find(uid(3*128 + 50))
		all, err := id.records(nil, in)
		if err != nil {
			return
		}
		for i := range all {
			if r := &all[i].Record; r.Floor > r.Bound || r.Bound > terms.MaxSeq || r.Epoch == 0 && r.Floor != r.Bound {
				t.Fatalf("%+v", all[i])
			}
		}
		if got, err := id.records(nil, encode(all...)); err != nil || !reflect.DeepEqual(got, all) {
			t.Fatalf("written again it differs: %v", err)
		}
	})
}

func TestCursorReturnsRecordsInKeyOrder(t *testing.T) {
	testenv.Slow(t)
	property.Check(t, func(rt *rapid.T) {
		dir, err := os.MkdirTemp("", "disk")
		if err != nil {
			t.Fatal(err)
		}
		defer os.RemoveAll(dir)
		s := openTest(t, dir, Options{})
		defer s.Close()
		want := state.NewMapKeys()
		key := rapid.Custom(func(rt *rapid.T) terms.Key {
			return terms.Key{
				Space: terms.SpaceID(rapid.IntRange(1, 2).Draw(rt, "space")),
				Hi:    rapid.OneOf(rapid.Uint64Max(600), rapid.Uint64Min(^uint64(0)-300)).Draw(rt, "hi"),
				Lo:    rapid.Uint64Max(2).Draw(rt, "lo"),
			}
		})
		for i, k := range rapid.SliceOfN(key, 1, 60).Draw(rt, "keys") {
			s.Put(k, rec(terms.Seq(i)))
			want.Put(k, rec(terms.Seq(i)))
			if rapid.IntRange(0, 20).Draw(rt, "flush") == 0 {
				if err := s.Flush(t.Context(), 1, testMeta()); err != nil {
					rt.Fatal(err)
				}
			}
		}
		all := recordsOf(want, func(terms.Key) bool { return true })
		from := key.Draw(rt, "from")
		m, err := s.openView(nil)
		if err != nil {
			rt.Fatal(err)
		}
		defer m.Close()
		var got []KeyRecord
		err = m.each(from, func(k terms.Key, r state.Record, _ []state.Gap) error {
			got = append(got, KeyRecord{Key: k, Record: r})
			return nil
		})
		at, _ := slices.BinarySearchFunc(all, from, func(r KeyRecord, k terms.Key) int { return r.Key.Compare(k) })
		if err != nil || !slices.EqualFunc(got, all[at:], func(a, b KeyRecord) bool { return a.Key == b.Key && a.Record == b.Record }) {
			rt.Fatalf("from %v: got %v, %v; want %v", from, got, err, all[at:])
		}
	})
}

func TestOpenRejectsUnsupportedStateFormat(t *testing.T) {
	dir := populatedDir(t)
	path := filepath.Join(dir, format.StateFile)
	db, err := format.OpenBolt(path, stateOptions())
	if err != nil {
		t.Fatal(err)
	}
	err = db.Update(func(tx *bbolt.Tx) error {
		if err := tx.DeleteBucket(format.BucketRecords); err != nil {
			return err
		}
		return tx.Bucket(format.BucketMeta).Put(format.KeyFormat, format.Seal(format.KeyFormat, binary.LittleEndian.AppendUint32(nil, 1)))
	})
	if err == nil {
		err = db.Close()
	}
	if err != nil {
		t.Fatal(err)
	}
	var re *format.RefusedError
	if _, err := OpenDir(dir, testIdentity, Options{}); !errors.As(err, &re) || re.Found != "1" || re.Want != "5" {
		t.Fatalf("opened: %v", err)
	}
	if _, err := Verify(dir); !errors.As(err, &re) {
		t.Fatalf("verify: %v", err)
	}
}

func TestFlushOfScatteredKeysHasLowWriteAmplification(t *testing.T) {
	s := openTest(t, t.TempDir(), Options{FlushKeys: 1 << 20})
	const keys = 100_000
	for n := range uint64(keys) {
		s.Put(uid(n), state.Record{Floor: 70_000, Bound: 80_000, Epoch: 3})
	}
	if err := s.Flush(t.Context(), 1, testMeta()); err != nil {
		t.Fatal(err)
	}
	size := func() (pages int64) {
		if err := s.db.View(func(tx *bbolt.Tx) error { pages = tx.Size(); return nil }); err != nil {
			t.Fatal(err)
		}
		return pages
	}
	if perKey := float64(size()) / keys; perKey > 20 {
		t.Errorf("the file has %.1f bytes a key, want at most 20", perKey)
	}
	before := s.db.Stats().TxStats
	const changed = keys / 40
	for n := range uint64(changed) {
		s.Put(uid(n*40+n%40), state.Record{Floor: 80_000, Bound: 90_000, Epoch: 3})
	}
	if err := s.Flush(t.Context(), 2, testMeta()); err != nil {
		t.Fatal(err)
	}
	after := s.db.Stats().TxStats
	written := float64(after.Sub(&before).PageAlloc) / changed
	if written > 600 {
		t.Errorf("a flush of one key in forty allocated %.0f bytes of pages a key, want at most 600", written)
	}
	t.Logf("%.1f bytes a key, %.0f bytes of pages a changed key", float64(size())/keys, written)
}

func TestGetFindsKeysInAnyLookupOrder(t *testing.T) {
	s := openTest(t, t.TempDir(), Options{})
	const keys = 700
	for u := uint64(0); u < keys; u += 3 {
		s.Put(uid(u), rec(terms.Seq(u)))
	}
	if err := s.Flush(t.Context(), 1, testMeta()); err != nil {
		t.Fatal(err)
	}
	rng := testenv.Rand(1, 2)
	for range 20 * keys {
		u := rng.Uint64N(keys)
		for range rng.IntN(5) {
			if r, known := s.Get(uid(u)); known != (u < keys && u%3 == 0) || known && r != rec(terms.Seq(u)) {
				t.Fatalf("uid %d: %+v, %v", u, r, known)
			}
			u += rng.Uint64N(3)
		}
	}
}

func (id blockID) records(out []KeyRecord, block []byte) ([]KeyRecord, error) {
	if len(block) == 0 {
		return nil, errBlock
	}
	var it item
	for r := (blockReader{id, block}); r.more(); {
		if err := r.next(&it); err != nil {
			return nil, err
		}
		record, gaps, err := codec.DecodeRecord(it.value)
		if err != nil {
			return nil, err
		}
		out = append(out, KeyRecord{it.key, record, gaps})
	}
	return out, nil
}
