package dispatch

import (
	"fmt"
	"testing"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// BenchmarkWarmRequest measures the pipeline alone, with a backend that answers at once.
func BenchmarkWarmRequest(b *testing.B) {
	p := pipeline(func(r *Request) {
		for i := range r.Items {
			r.Items[i].Finish(nil)
		}
	}, nil)
	for _, keys := range []int{1, 100, 1000} {
		b.Run(fmt.Sprint(keys, " keys"), func(b *testing.B) {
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
