package cluster

import (
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func TestFollowersForwardAdminRPCs(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c := start(t, Options{Allocs: 2})
	n := 0
	if leading, _ := c.Store(0).Leading(); leading {
		n = 1
	}
	follower := usersOf(t, c.StoreAddrs()[n]).conn
	ctx, a1 := within(t, time.Minute), &seqpb.DrainRequest{Node: "a1"}

	if r, err := follower.SetList(ctx, &seqpb.SetListRequest{}); len(r.GetSets()) != 1 {
		t.Errorf("SetList: %v, %v", r, err)
	}
	forwarded := access.With(ctx, access.Caller{Addr: "127.0.0.1:1"})
	if r, err := follower.Undrain(forwarded, a1); r.GetRefusal().GetCode() != seqpb.RefusalCode_REFUSAL_NOT_LEADER {
		t.Errorf("a forwarded call was not redirected: %v, %v", r, err)
	}
	lastProgress := func(q *seqpb.DrainRequest) (last *seqpb.DrainProgress) {
		stream, err := follower.Drain(ctx, q)
		must(t, err)
		defer stream.Close()
		for p, err := stream.Recv(); err == nil; p, err = stream.Recv() {
			last = p
		}
		return last
	}
	if p := lastProgress(a1); !p.GetDone() {
		t.Errorf("Drain: %v", p)
	}
	if p := lastProgress(&seqpb.DrainRequest{Node: "missing"}); p.GetRefusal().GetCode() != seqpb.RefusalCode_REFUSAL_INVALID {
		t.Errorf("Drain of an unknown node: %v", p)
	}

	u := usersOf(t, c.Endpoints().RPC)
	u.token = u.add(&seqpb.User{Name: "admin", Role: "admin"})
	reader := u.add(&seqpb.User{Name: "reader", Role: "read"})
	testenv.Eventually(t, waitTimeout, "the follower rejects a reader", func() bool {
		r, err := follower.Undrain(access.WithToken(ctx, reader), a1)
		if err == nil && r.Refusal == nil {
			t.Fatal("a reader undrained a node")
		}
		return err != nil && status.CodeOf(err) == seqpb.Code_CODE_UNAUTHORIZED
	})
	if r, err := follower.Undrain(access.WithToken(ctx, u.token), a1); err != nil || r.Refusal != nil {
		t.Errorf("Undrain as admin: %v, %v", r, err)
	}
}
