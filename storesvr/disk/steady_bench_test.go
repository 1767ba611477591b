//go:build unix

package disk

import (
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/memory"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// BenchmarkSteadyState updates 10 million names uniformly, and reports the CPU time per update with its
// share of the checkpoints and flushes. Run it with -benchtime 20000000x, so that it has several flushes.
func BenchmarkSteadyState(b *testing.B) {
	const names, keysPerEntry = 10_000_000, 200
	name := func(n uint64) terms.Key {
		hash := rand.NewPCG(n, 1)
		return terms.Key{Space: 2, Hi: hash.Uint64(), Lo: hash.Uint64() | 1}
	}
	s := openTest(b, b.TempDir(), Options{HardKeys: memory.DirtyKeys(8 << 10), Spread: func() float64 { return 0.5 }})
	meta, index := testMeta(), uint64(0)
	update := func(keys []terms.Key) {
		s.ReadAhead(slices.Values(keys))
		for _, k := range keys {
			record, _ := s.Get(k)
			s.Put(k, rec(record.Floor+1))
		}
		index++
		s.Commit(index, meta)
		// Without Raft, updates would outrun the flushes, which would then be rarer than in a cluster.
		s.mu.Lock()
		defer s.mu.Unlock()
		noError(b, s.await(b.Context(), func() bool { return s.flushes == 0 }))
	}
	var keys []terms.Key
	for n := range uint64(names) {
		keys = append(keys, name(n))
	}
	slices.SortFunc(keys, terms.Key.Compare)
	for entry := range slices.Chunk(keys, keysPerEntry) {
		update(entry)
	}
	noError(b, s.Flush(b.Context(), index, meta))

	keys = nil
	rng := rand.New(rand.NewPCG(1, 2))
	flushesBefore, _ := s.Flushes()
	cpuBefore := cpuTime(b)
	for b.Loop() {
		if keys = append(keys, name(rng.Uint64N(names))); len(keys) == keysPerEntry {
			update(keys)
			keys = keys[:0]
		}
	}
	flushes, _ := s.Flushes()
	b.ReportMetric(float64(cpuTime(b)-cpuBefore)/float64(b.N), "cpu-ns/op")
	b.ReportMetric(float64(flushes-flushesBefore), "flushes")
}

func cpuTime(b *testing.B) time.Duration {
	var usage syscall.Rusage
	noError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
