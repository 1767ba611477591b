package dispatch

import (
	"cmp"
	"context"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/traffic"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func answerAll(r *Request) {
	for i := range r.Items {
		r.Items[i].Finish(nil)
	}
}

func failLast(code seqpb.Code) func(*Request) {
	return func(r *Request) {
		answerAll(r)
		r.Items[len(r.Items)-1].Finish(status.Refusef(code, "no"))
	}
}

func TestEachKeyIsSampledOnOneNodeOnly(t *testing.T) {
	for name, c := range map[string]struct {
		over         Protocol
		local        func(*Request)
		all, refused float64
	}{
		"served":                          {Frames, answerAll, 3, 0},
		"one of three refused":            {Frames, failLast(seqpb.Code_CODE_BUSY), 3, 1},
		"one of three redirected":         {Frames, failLast(seqpb.Code_CODE_NOT_OWNER), 2, 0},
		"one of three forwarded, no user": {GRPC, failLast(seqpb.Code_CODE_NOT_OWNER), 2, 0},
	} {
		t.Run(name, func(t *testing.T) {
			p := pipeline(c.local, func(context.Context, []*Item) error { return nil })
			began := time.Unix(1e9, 0)
			p.Metrics().Top = traffic.NewSampler(began)
			_ = p.Serve(Alloc, CallerOf(t.Context(), c.over), func(r *Request) error {
				return cmp.Or(r.decodeAlloc(&seqpb.AllocRequest{Uids: []uint64{7, 7, 7}}), r.Run())
			})
			got := p.Metrics().Top.Estimate(began.Add(time.Second))
			if len(got) != 1 || got[0].Key != "7" || got[0].PerSecond != c.all || got[0].RefusedPerSecond != c.refused {
				t.Errorf("%+v, want %v keys, of which %v refused", got, c.all, c.refused)
			}
		})
	}
}
