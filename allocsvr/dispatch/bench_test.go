package dispatch

import (
	"fmt"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/traffic"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// BenchmarkWarmRequest measures the pipeline alone, with a backend that answers at once. The difference
// between its two halves is the cost of sampling for seqctl top.
func BenchmarkWarmRequest(b *testing.B) {
	for _, sampled := range []bool{false, true} {
		for _, keys := range []int{1, 100, 1000} {
			b.Run(fmt.Sprintf("sampled=%v/%d keys", sampled, keys), func(b *testing.B) {
				p := pipeline(answerAll, nil)
				if sampled {
					p.Metrics().Top = traffic.NewSampler(time.Now())
				}
				b.ReportAllocs()
				q := &seqpb.AllocRequest{Uids: make([]uint64, keys)}
				for b.Loop() {
					err := p.Serve(Alloc, Caller{}, func(r *Request) error {
						if err := r.decodeAlloc(q); err != nil {
							return err
						}
						return r.Run()
					})
					if err != nil {
						b.Fatal(err)
					}
				}
			})
		}
	}
}
