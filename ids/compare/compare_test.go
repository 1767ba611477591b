// Package compare benchmarks package ids against public libraries. It is a separate module, so that
// the main module does not depend on them:
//
//	cd ids/compare && go test -bench .
package compare

import (
	"context"
	"sync"
	"syscall"
	"testing"
	"time"

	bwmarrin "github.com/bwmarrin/snowflake"
	"github.com/google/uuid"
	"github.com/rs/xid"
	"github.com/yitter/idgenerator-go/idgen"

	"github.com/seqsvr/seqsvr/ids"
)

// memory is an in-memory stand-in for the cluster. Using it barely affects the results, because the
// generators call the cluster only a few times a minute.
type memory struct {
	mu       sync.Mutex
	counters map[string]uint64
}

func (m *memory) Alloc(_ context.Context, key string, n uint32) (uint64, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.counters[key] += uint64(n)
	return m.counters[key] - uint64(n) + 1, nil
}

func Benchmark(b *testing.B) {
	ctx, cluster := context.Background(), &memory{counters: map[string]uint64{}}
	node, err := bwmarrin.NewNode(1)
	if err != nil {
		b.Fatal(err)
	}
	options := idgen.NewIdGeneratorOptions(1)
	options.WorkerIdBitLength, options.SeqBitLength = 10, 12
	yitter := idgen.NewDefaultIdGenerator(options)
	flakes, err1 := ids.NewSnowflake(cluster, "compare", ids.Twitter)
	sessions, err2 := ids.NewSessions(cluster, "compare")
	segments, err3 := ids.NewSegments(cluster, "compare")
	for _, err := range []error{err1, err2, err3} {
		if err != nil {
			b.Fatal(err)
		}
	}
	defer flakes.Close()
	defer sessions.Close()
	defer segments.Close()

	for _, c := range []struct {
		name string
		next func()
	}{
		{"Snowflake/ours", func() { _, _ = flakes.Next(ctx) }},
		{"Snowflake/bwmarrin", func() { node.Generate() }},
		{"Snowflake/yitter", func() { yitter.NewLong() }},
		{"Segments/ours", func() { _, _ = segments.Next(ctx) }},
		{"Session/ours", func() { _, _ = sessions.Next(ctx, 1, 1) }},
		{"Session/xid", func() { xid.New() }},
		{"UUID/4", func() { uuid.New() }},
		{"UUID/7", func() { _, _ = uuid.NewV7() }},
	} {
		b.Run(c.name+"/callers=1", func(b *testing.B) {
			defer processorTime(b)()
			for b.Loop() {
				c.next()
			}
		})
		b.Run(c.name+"/callers=16", func(b *testing.B) {
			defer processorTime(b)()
			b.SetParallelism(8)
			b.RunParallel(func(pb *testing.PB) {
				for pb.Next() {
					c.next()
				}
			})
		})
	}
}

// processorTime reports the CPU time per ID. Unlike wall-clock time, CPU time barely depends on the
// machine's other load, and excludes waiting for the next tick.
func processorTime(b *testing.B) func() {
	used := func() time.Duration {
		var u syscall.Rusage
		if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
			b.Fatal(err)
		}
		return time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
	begun := used()
	return func() { b.ReportMetric(float64(used()-begun)/float64(b.N), "cpu-ns/op") }
}
