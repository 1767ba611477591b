package arena

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/seqsvr/seqsvr/internal/terms"
)

func BenchmarkTakeUniform(b *testing.B) {
	const keys = 1 << 20
	o := testOptions(nil)
	o.Path = filepath.Join("/dev/shm", "seqsvr-bench.arena")
	a := openArena(b, o)
	b.Cleanup(func() { _ = a.Close(true) })
	for i := range uint64(keys) {
		ensure(b, a, uid(i)).Reserve(0, terms.MaxSeq)
	}
	for _, guarded := range []bool{false, true} {
		for _, goroutines := range []int{1, 2} {
			b.Run(fmt.Sprintf("goroutines=%d/guard=%v", goroutines, guarded), func(b *testing.B) {
				b.ReportAllocs()
				var wg sync.WaitGroup
				for range goroutines {
					wg.Go(func() {
						rng := rand.New(rand.NewPCG(1, rand.Uint64()))
						for range b.N / goroutines {
							if guarded {
								tok := a.Guard().Enter()
								c, _ := a.Find(uid(rng.Uint64() % keys))
								c.Take(1)
								tok.Exit()
								continue
							}
							c, _ := a.Find(uid(rng.Uint64() % keys))
							c.Take(1)
						}
					})
				}
				wg.Wait()
			})
		}
	}
}

// BenchmarkTakeByKeys measures how the cost of issuing a number grows with the number of keys. With
// SEQ_LONG set, it needs up to 3.3 GB of /dev/shm.
func BenchmarkTakeByKeys(b *testing.B) {
	sizes := []uint64{1e4, 1e5, 1e6}
	if os.Getenv("SEQ_LONG") != "" {
		sizes = append(sizes, 1e7, 1e8)
	}
	for _, keys := range sizes {
		b.Run(fmt.Sprintf("keys=%d", keys), func(b *testing.B) {
			o := testOptions(nil)
			o.Path, o.MaxBytes = filepath.Join("/dev/shm", "seqsvr-bench.arena"), 4<<30
			a := openArena(b, o)
			defer func() { _ = a.Close(true) }()
			for i := range keys {
				ensure(b, a, uid(i)).Reserve(0, terms.MaxSeq)
			}
			rng := rand.New(rand.NewPCG(1, 2))
			for b.Loop() {
				tok := a.Guard().Enter()
				c, _ := a.Find(uid(rng.Uint64() % keys))
				c.Take(1)
				tok.Exit()
			}
		})
	}
}

// BenchmarkNodeOfALargeSet measures a node with a third of the sections of ten million uids.
func BenchmarkNodeOfALargeSet(b *testing.B) {
	const sections, keys = 341, 3_333_333
	o := testOptions(nil)
	o.Path, o.MaxBytes = filepath.Join("/dev/shm", "seqsvr-bench.arena"), 1<<30
	a := openArena(b, o)
	defer func() { _ = a.Close(true) }()
	err := a.Reset(testIdentity, sections, testSpaces)
	for s := range terms.Section(sections) {
		err = errors.Join(err, a.OpenSection(s, 1))
	}
	if err != nil {
		b.Fatal(err)
	}
	for i := range uint64(keys) {
		ensure(b, a, uid(i)).Reserve(0, terms.MaxSeq)
	}
	b.Run("batch of 16", func(b *testing.B) {
		rng := rand.New(rand.NewPCG(1, 2))
		batch := make([]terms.Key, PrefetchMax)
		for b.Loop() {
			for i := range batch {
				batch[i] = uid(rng.Uint64() % keys)
			}
			a.Prefetch(batch)
			for _, k := range batch {
				c, _ := a.Find(k)
				c.Take(1)
			}
		}
	})
	b.Run("restart", func(b *testing.B) {
		for b.Loop() {
			if _, err := verify(a.region, o, a.guard, a.owner); err != nil {
				b.Fatal(err)
			}
		}
	})
}

func BenchmarkTakeOneKey(b *testing.B) {
	a := heapArena(b)
	c := ensure(b, a, uid(1))
	c.Reserve(0, terms.MaxSeq)
	for b.Loop() {
		c.Take(1)
	}
}

func TestLookingUpAndIncrementingCounterMakeNoHeapAllocation(t *testing.T) {
	a := heapArena(t)
	u, n := uid(123), name(t, "room")
	ensure(t, a, u).Reserve(0, 1<<40)
	ensure(t, a, n).Reserve(0, 1<<40)
	if allocs := testing.AllocsPerRun(1000, func() {
		tok := a.Guard().Enter()
		c, _ := a.Find(u)
		c.Take(1)
		c, _ = a.Find(n)
		c.Take(1)
		c.Load()
		tok.Exit()
	}); allocs != 0 {
		t.Fatalf("%v allocations", allocs)
	}
}

func TestPrefetchingLookupFindsExistingKeysAndAddsNone(t *testing.T) {
	var none Arena
	if _, ok := none.Find(uid(1)); ok {
		t.Fatal("an arena that is not ready found a key")
	}
	a := heapArena(t)
	u, n := uid(123), name(t, "room")
	ensure(t, a, u).Reserve(0, 10)
	ensure(t, a, n).Reserve(0, 20)
	defer a.Guard().Enter().Exit()
	for _, c := range []struct {
		k     terms.Key
		bound terms.Seq
	}{{u, 10}, {n, 20}} {
		cell, ok := a.Find(c.k)
		if cur, bound, closed := cell.Load(); !ok || cur != 0 || bound != c.bound || closed {
			t.Errorf("%v: found %v, %d %d %v", c.k, ok, cur, bound, closed)
		}
	}
	for _, k := range []terms.Key{uid(1 << 40), name(t, "hall"), {Space: 999}, {}} {
		if _, ok := a.Find(k); ok {
			t.Errorf("%v was never added, and found", k)
		}
	}
	a.Prefetch([]terms.Key{u, uid(124)})
	if _, ok := a.Find(uid(124)); ok {
		t.Error("Prefetch added a key")
	}
}

func TestStaleCounterHandleIssuesNoNumbersAfterSectionIsReassigned(t *testing.T) {
	a := heapArena(t)
	u, n := uid(123), name(t, "room")
	for _, k := range []terms.Key{u, n} {
		ensure(t, a, k).Reserve(0, 10)
		in := a.Guard().Enter()
		cell, ok := a.Find(k)
		sec := k.Section(testSections)
		epoch, _ := a.Section(sec)
		if err := a.OpenSection(sec, epoch+1); err != nil || !ok {
			t.Fatal(ok, err)
		}
		ensure(t, a, k).Reserve(10, 20)
		if _, _, r := cell.Take(1); r != TakeClosed {
			t.Errorf("%v: a cell of the earlier epoch gave %v", k, r)
		}
		in.Exit()
	}
}
