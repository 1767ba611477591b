package main

import (
	"testing"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/node/cluster"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func TestControlCallsThroughAnAllocSvr(t *testing.T) {
	c, err := rpc.Dialer{}.Admin(startExact(t, cluster.Options{Stores: 1}).Endpoints().RPC)
	testenv.Must(t, err)
	defer c.Close()
	to := &seqpb.Space{Name: "conv", MaxJump: 100, WorkersTo: 256}
	var got *seqpb.Space
	for _, setting := range []string{"max_jump", "workers", "exact"} {
		rep, err := c.SpaceSet(t.Context(), &seqpb.SpaceSetRequest{Space: to, Setting: setting})
		testenv.Must(t, err)
		got = rep.Space
	}
	if got.GetExact() != to.Exact || got.GetMaxJump() != to.MaxJump || got.GetWorkersTo() != to.WorkersTo {
		t.Errorf("got the space %v, want %v", got, to)
	}
	if rep, err := c.SpaceSet(t.Context(), &seqpb.SpaceSetRequest{Space: to}); err != nil || rep.Refusal == nil {
		t.Errorf("without a setting: %v, %v", rep, err)
	}
	for store, exists := range map[string]bool{"n1": true, "n9": false, "": false} {
		if rep, err := c.MoveLeader(t.Context(), &seqpb.MoveLeaderRequest{Store: store}); err != nil || (rep.Refusal == nil) != exists {
			t.Errorf("move the leader to %q: %v, %v", store, rep, err)
		}
	}
	if rep, err := c.Top(t.Context(), &seqpb.TopRequest{}); err != nil || rep.Refusal != nil {
		t.Errorf("top: %v, %v", rep, err)
	}
}
