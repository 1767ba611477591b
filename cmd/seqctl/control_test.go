package main

import (
	"testing"

	"github.com/seqsvr/seqsvr/internal/controlforms"
	"github.com/seqsvr/seqsvr/internal/rpc"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node/cluster"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func TestControlCallsAndTheirReleasedFormsAgree(t *testing.T) {
	conn, err := rpc.Dialer{}.Admin(startExact(t, cluster.Options{Stores: 1}).Endpoints().RPC)
	testenv.Must(t, err)
	defer conn.Close()
	for i, c := range []seqpb.Control{conn, controlforms.OldServer(conn)} {
		to := &seqpb.Space{Name: "conv", Exact: i == 1, MaxJump: uint64(100 + i), WorkersTo: 256 << i}
		var got *seqpb.Space
		for _, setting := range []string{"max_jump", "workers", "exact"} {
			rep, err := c.SpaceSet(t.Context(), &seqpb.SpaceSetRequest{Space: to, Setting: setting})
			testenv.Must(t, err)
			got = rep.Space
		}
		if got.GetExact() != to.Exact || got.GetMaxJump() != to.MaxJump || got.GetWorkersTo() != to.WorkersTo {
			t.Errorf("%T: got the space %v, want %v", c, got, to)
		}
		if rep, err := c.SpaceSet(t.Context(), &seqpb.SpaceSetRequest{Space: to}); err != nil || rep.Refusal == nil {
			t.Errorf("%T without a setting: %v, %v", c, rep, err)
		}
		for store, exists := range map[string]bool{"n1": true, "n9": false, "": false} {
			if rep, err := c.MoveLeader(t.Context(), &seqpb.MoveLeaderRequest{Store: store}); err != nil || (rep.Refusal == nil) != exists {
				t.Errorf("%T moves the leader to %q: %v, %v", c, store, rep, err)
			}
		}
		if rep, err := c.Top(t.Context(), &seqpb.TopRequest{}); err != nil || rep.Refusal != nil {
			t.Errorf("%T: top: %v, %v", c, rep, err)
		}
	}
}
