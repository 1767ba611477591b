package cluster

import (
	"sync"
	"sync/atomic"
	"testing"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// BenchmarkAnyNode allocates on 100 in-memory keys per call in a three-node cluster. It compares
// gRPC, where one node forwards two thirds of the keys, with the SDK, which calls each owner
// directly.
func BenchmarkAnyNode(b *testing.B) {
	const keys, callers = 100, 4
	sdk, c := started(b, Options{Allocs: 3})
	conn, err := rpc.Dialer{}.Seq(c.Endpoints().RPC)
	if err != nil {
		b.Fatal(err)
	}
	defer conn.Close()
	reqs, q := make([]client.Request, keys), &seqpb.AllocRequest{}
	for i := range reqs {
		uid := uint64(i) * 10 << 8
		reqs[i] = client.Request{Key: client.UID(uid), N: 1}
		q.Uids = append(q.Uids, uid)
	}
	for _, way := range []struct {
		name string
		ask  func() (answered int, err error)
	}{
		{"grpc", func() (int, error) {
			rep, err := conn.Alloc(b.Context(), q)
			return len(rep.GetFirst()) - len(rep.GetFailures()), err
		}},
		{"sdk", func() (int, error) {
			rs, err := sdk.AllocMany(b.Context(), reqs)
			return len(rs), err
		}},
	} {
		b.Run(way.name, func(b *testing.B) {
			var left atomic.Int64
			left.Store(int64(b.N))
			var wg sync.WaitGroup
			for range callers {
				wg.Go(func() {
					for left.Add(-1) >= 0 {
						if n, err := way.ask(); n != keys || err != nil {
							b.Errorf("%d answers of %d, %v", n, keys, err)
							return
						}
					}
				})
			}
			wg.Wait()
			b.ReportMetric(float64(b.N*keys)/b.Elapsed().Seconds(), "numbers/s")
		})
	}
}
