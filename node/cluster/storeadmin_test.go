package cluster

import (
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func TestFollowersAuthorizeAndRedirectAdminRPCs(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c := start(t, Options{Allocs: 2})
	n := 0
	if leading, _ := c.Store(0).Leading(); leading {
		n = 1
	}
	follower := usersOf(t, c.StoreAddrs()[n]).conn
	ctx, a1 := within(t, time.Minute), &seqpb.DrainRequest{Node: "a1"}

	redirected := func(call string, r *seqpb.Refusal, err error) {
		t.Helper()
		if r.GetCode() != seqpb.RefusalCode_REFUSAL_NOT_LEADER {
			t.Errorf("%s was not redirected: %v, %v", call, r, err)
		}
	}
	list, err := follower.SetList(ctx, &seqpb.SetListRequest{})
	redirected("SetList", list.GetRefusal(), err)
	stream, err := follower.Drain(ctx, a1)
	must(t, err)
	defer stream.Close()
	progress, err := stream.Recv()
	redirected("Drain", progress.GetRefusal(), err)

	u := usersOf(t, c.Endpoints().RPC)
	u.token = u.add(&seqpb.User{Name: "admin", Role: "admin"})
	reader := u.add(&seqpb.User{Name: "reader", Role: "read"})
	if r, err := follower.Undrain(access.WithToken(ctx, reader), a1); status.CodeOf(err) != seqpb.Code_CODE_UNAUTHORIZED {
		t.Errorf("Undrain as a reader: %v, %v", r, err)
	}
	r, err := follower.Undrain(access.WithToken(ctx, u.token), a1)
	redirected("Undrain as admin", r.GetRefusal(), err)
}
