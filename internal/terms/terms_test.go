package terms

import (
	"math"
	"testing"
)

func TestLargeUIDConvertsToKeyAndBack(t *testing.T) {
	all := Space{ID: 1, Name: "uid", Kind: KindUID, MaxUID: math.MaxUint64}
	few := Space{ID: 1, Name: "uid", Kind: KindUID, MaxUID: 1 << 40}
	seen := map[Key]uint64{}
	for shift := range 64 {
		for _, uid := range []uint64{1<<shift - 1, 1 << shift, 1<<shift + 1, math.MaxUint64 - 1<<shift} {
			k, err := all.UID(uid)
			if err != nil {
				t.Fatal(err)
			}
			if sparse := uid > DenseUIDMax; sparse != (k.Lo != 0) || sparse != (k.Position() > DenseUIDMax) {
				t.Errorf("uid %d has key %+v", uid, k)
			}
			if k.UID() != uid || !all.Has(k) || few.Has(k) != (uid <= few.MaxUID) {
				t.Errorf("uid %d: key %+v is of uid %d", uid, k, k.UID())
			}
			if other, twice := seen[k]; twice && other != uid {
				t.Errorf("uids %d and %d have one key", uid, other)
			}
			seen[k] = uid
		}
	}
	if all.Has(Key{Space: 1, Hi: 1 << 40}) || all.Has(Key{Space: 1, Hi: 7, Lo: 1}) {
		t.Error("two keys of one uid")
	}
}

// The low bits of Snowflake IDs hold a worker ID and a counter, and so rarely vary.
func TestSnowflakesAreSpreadOverAllSections(t *testing.T) {
	const sections, each = 1024, 100
	all := Space{ID: 1, Name: "uid", Kind: KindUID, MaxUID: math.MaxUint64}
	var count [sections]int
	for ms := range uint64(sections * each) {
		k, _ := all.UID((1_700_000_000_000+ms)<<22 | 5<<12)
		count[k.Section(sections)]++
	}
	for s, n := range count {
		if n < each/2 || n > each*2 {
			t.Errorf("section %d has %d of %d uids", s, n, sections*each)
		}
	}
}

func TestOnlyAFileMayPadAUID(t *testing.T) {
	uids := DefaultSpaces()[0]
	if _, err := uids.Parse("042"); err == nil {
		t.Error("Parse accepts leading zeros")
	}
	if key, err := uids.ParsePadded("042"); err != nil || key.UID() != 42 {
		t.Errorf("ParsePadded: %v, %v", key, err)
	}
}
