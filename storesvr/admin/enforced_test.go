package admin

import (
	"slices"
	"testing"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func TestOnlyConnectedNodesThatCanReportAreWaitedFor(t *testing.T) {
	enforcing := func(version uint64) *seqpb.NodeReport { return &seqpb.NodeReport{NextUsersVersion: version + 1} }
	set := &seqpb.SetStatus{
		Allocs: []*seqpb.AllocStatus{
			{Id: "current", Report: enforcing(1)}, {Id: "ahead", Report: enforcing(2)}, {Id: "old release", Report: &seqpb.NodeReport{}},
			{Id: "a1", Report: enforcing(0)}, {Id: "a2"},
		},
		Stores: []*seqpb.StoreStatus{
			{Id: "current", Report: enforcing(1)}, {Id: "down", LastContactMs: 5000},
			{Id: "st1", Report: enforcing(0)}, {Id: "st2", LastContactMs: 20},
		},
	}
	if got, want := laggingNodes(set, 1), []string{"node a1", "node a2", "node st1", "node st2"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
