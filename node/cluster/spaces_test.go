package cluster

import (
	"math"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Clients and nodes that are already running learn of a new space without a restart.
func TestASpaceAddedToARunningClusterIsServedAtOnce(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	o := Options{Allocs: 2}
	o.Sets, o.Stores = 2, 1
	c := start(t, o)
	cl, ctx := dial(t, c), within(t, 60*time.Second)
	alloc(t, cl, 1)
	conn, err := rpc.Dialer{}.Admin(c.Endpoints().RPC)
	must(t, err)
	defer conn.Close()
	for done := false; !done; {
		rep, err := conn.SpaceAdd(ctx, &seqpb.SpaceAddRequest{Space: &seqpb.Space{Name: "inbox", Kind: "name"}})
		done = err == nil && rep.GetRefusal() == nil
		pauseBeforeRetry(t, ctx, done, "adding a space", rep.GetRefusal(), err)
	}
	for known := false; !known; {
		_, known = cl.Routes().Space("inbox")
		pauseBeforeRetry(t, ctx, known, "the client hears of it", nil, nil)
	}
	const names = 40
	reqs := make([]client.Request, names)
	for i := range reqs {
		reqs[i] = client.Request{Key: client.Name("inbox", string(rune('a'+i))), N: 2}
	}
	for round := range int64(2) {
		rs, err := cl.AllocMany(ctx, reqs)
		must(t, err)
		for _, r := range rs {
			if r.First != 2*round+1 {
				t.Errorf("%s: %d in round %d", r.Key, r.First, round)
			}
		}
	}
	admin, err := rpc.Dialer{}.Admin(c.Endpoints().RPC)
	must(t, err)
	defer admin.Close()
	if lost := drainOnce(t, admin, "a1"); lost != 0 {
		t.Errorf("%d sections were lost", lost)
	}
	for i := range reqs {
		if r, err := cl.Alloc(ctx, reqs[i].Key); err != nil || r.First != 5 || r.Discontinuity != nil {
			t.Errorf("after a drain: %+v, %v", r, err)
		}
	}
}

func TestUIDsAbove32BitsAllocateLikeOtherUIDs(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	o := Options{Allocs: 2}
	o.Spaces = []terms.Space{{ID: 1, Name: terms.DefaultSpace, Kind: terms.KindUID, MaxUID: math.MaxUint64}}
	c := start(t, o)
	cl, ctx := dial(t, c), within(t, 60*time.Second)
	reqs := make([]client.Request, 300)
	for i := range reqs {
		reqs[i] = client.Request{Key: client.UID(math.MaxUint64 - uint64(i)<<22), N: 2}
	}
	reqs[0].Key = client.UID(terms.DenseUIDMax + 1)
	round := func(first int64) {
		t.Helper()
		rs, err := cl.AllocMany(ctx, reqs)
		must(t, err)
		for _, r := range rs {
			if r.First != first || r.Discontinuity != nil {
				t.Errorf("%s: %+v, want %d", r.Key, r, first)
			}
		}
	}
	round(1)
	round(3)
	admin, err := rpc.Dialer{}.Admin(c.Endpoints().RPC)
	must(t, err)
	defer admin.Close()
	if lost := drainOnce(t, admin, "a1"); lost != 0 {
		t.Errorf("%d sections were lost", lost)
	}
	round(5)
	for _, r := range reqs {
		if now, err := cl.Current(ctx, r.Key); err != nil || now != 6 {
			t.Errorf("%s is at %d, %v", r.Key, now, err)
		}
	}
}
