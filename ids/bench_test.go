package ids

import (
	"context"
	"sync/atomic"
	"testing"
	"time"
)

// BenchmarkTimeSlots compares TimeSlots with the reference algorithm. In the "one second" case, all
// messages have the same timestamp. The comparison is unfair there, because the reference algorithm
// soon returns wrong IDs.
func BenchmarkTimeSlots(b *testing.B) {
	ctx := context.Background()
	// Start in the past, because the generator rejects message times that are too far in the
	// future.
	begin := time.Now().Add(-7 * 24 * time.Hour)
	for name, start := range map[string]func(b *testing.B) func(time.Time){
		"ours": func(b *testing.B) func(time.Time) {
			g := slots(b, newCluster(), 1)
			return func(at time.Time) {
				if _, err := g.Next(ctx, at); err != nil {
					b.Error(err)
				}
			}
		},
		"article": func(*testing.B) func(time.Time) {
			a := &article{}
			return func(at time.Time) { a.next(at.UnixMilli(), 1) }
		},
	} {
		b.Run("spread/"+name, func(b *testing.B) {
			next := start(b)
			var callers atomic.Int64
			b.ResetTimer()
			b.RunParallel(func(pb *testing.PB) {
				at := begin.Add(time.Duration(callers.Add(1)) * 10 * time.Hour)
				for i := 0; pb.Next(); i++ {
					if i%4000 == 0 {
						at = at.Add(time.Second)
					}
					next(at)
				}
			})
		})
		b.Run("one second/"+name, func(b *testing.B) {
			next := start(b)
			b.SetParallelism(8)
			b.ResetTimer()
			b.RunParallel(func(pb *testing.PB) {
				for pb.Next() {
					next(begin)
				}
			})
		})
	}
}
