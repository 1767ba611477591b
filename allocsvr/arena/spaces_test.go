package arena

import (
	"errors"
	"slices"
	"testing"

	"github.com/seqsvr/seqsvr/allocsvr/arena/region"
	"github.com/seqsvr/seqsvr/internal/terms"
)

func TestKeysOfAddedSpaceSurviveRestart(t *testing.T) {
	o := testOptions(region.NewHeap("heap", 0))
	a := openArena(t, o)
	more := append(slices.Clone(testSpaces), terms.Space{ID: 10, Name: "inbox", Kind: terms.KindName}, terms.Space{ID: 11, Name: "device", Kind: terms.KindUID, MaxUID: 999}, terms.Space{ID: 12, Name: "member", Kind: terms.KindUID, MaxUID: 1 << 63})
	names, uids := terms.Key{Space: 10, Hi: 5 << 8, Lo: 77}, terms.Key{Space: 11, Hi: 300}
	sparse, err := more[len(more)-1].UID(1 << 63)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := a.Ensure(names); err == nil {
		t.Fatal("a key of a space that is not there")
	}
	ensure(t, a, uid(1)).Reserve(0, 9)
	a.Know(more)
	for i, k := range []terms.Key{names, uids, sparse} {
		c := ensure(t, a, k)
		c.Reserve(0, 100)
		c.Take(uint64(i + 1))
	}
	if err := a.Close(false); err != nil {
		t.Fatal(err)
	}
	b, err := Open(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = b.Close(false) })
	id, err := b.Previous()
	if err != nil {
		t.Fatal(err)
	}
	if err := b.Matches(testSections, testSpaces); err == nil || errors.Is(err, ErrNotReady) {
		t.Errorf("a cluster without the space of its keys: %v", err)
	}
	if err := b.Matches(testSections, more); err != nil {
		t.Fatal(err)
	}
	if err := b.Adopt(id.Incarnation); err != nil {
		t.Fatal(err)
	}
	for i, k := range []terms.Key{names, uids, sparse} {
		c, ok := b.Find(k)
		if !ok {
			t.Fatalf("%s is forgotten", k)
		}
		wantCell(t, c, terms.Seq(i+1), 100, false)
	}
	if _, err := b.Ensure(terms.Key{Space: 11, Hi: 1000}); err == nil {
		t.Error("a uid above the largest of the added space")
	}
}

// Snowflake IDs lie far apart. Without hashing, each would occupy a whole 4096-byte page.
func TestSparseUIDsAreStoredCompactlyAndSurviveRestart(t *testing.T) {
	o := testOptions(region.NewHeap("heap", 0))
	a := openArena(t, o)
	const n = 20_000
	snowflake := func(i uint64) terms.Key { return uid(1_700_000_000_000<<22 + i<<22) }
	for i := range uint64(n) {
		c := ensure(t, a, snowflake(i))
		c.Reserve(0, 100)
		c.Take(i%7 + 1)
	}
	if b := a.Stats().Bytes; b > n*60 {
		t.Errorf("%d uids take %d bytes", n, b)
	}
	if err := a.Close(false); err != nil {
		t.Fatal(err)
	}
	b := reopen(t, o)
	for i := range uint64(n) {
		c, ok := b.Find(snowflake(i))
		if !ok {
			t.Fatalf("uid %d is forgotten", i)
		}
		wantCell(t, c, terms.Seq(i%7+1), 100, false)
		c.Close()
		b.Free(snowflake(i))
	}
	b.Settle()
	if st := b.Stats(); st.Keys != 0 || st.Bytes != 0 {
		t.Errorf("freed uids leave %d keys and %d bytes", st.Keys, st.Bytes)
	}
}
