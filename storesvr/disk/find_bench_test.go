package disk

import (
	"testing"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// BenchmarkLookup measures scattered and sequential lookups of keys that are only in the file.
func BenchmarkLookup(b *testing.B) {
	s := openTest(b, b.TempDir(), Options{FlushKeys: 1 << 20, HardKeys: 1 << 21})
	const keys = 500_000
	keyOf := func(n uint64) terms.Key {
		if n%2 == 0 {
			return uid(n << 5)
		}
		return terms.Key{Space: 2, Hi: n << 40, Lo: 7}
	}
	for i := range uint64(keys) {
		s.Put(keyOf(i), rec(1))
		if i%8 == 0 {
			s.PutGaps(keyOf(i), []state.Gap{{From: 1, To: 2, Cause: state.CauseAdvance}})
		}
	}
	const row = 1000
	for i := range uint64(row) {
		s.Put(uid(i), rec(1))
	}
	if err := s.Flush(b.Context(), 1, testMeta()); err != nil {
		b.Fatal(err)
	}
	b.Run("one", func(b *testing.B) {
		for i := range uint64(b.N) {
			if _, ok := s.Get(keyOf(i * 7919 % keys)); !ok {
				b.Fatal(i)
			}
		}
	})
	b.Run("row", func(b *testing.B) {
		for i := range uint64(b.N) {
			if _, ok := s.Get(uid(i % row)); !ok {
				b.Fatal(i)
			}
		}
	})
}
