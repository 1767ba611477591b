package health

import (
	"reflect"
	"testing"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func TestRangeIsMissingOnlyIfNothingAccountsForIt(t *testing.T) {
	type cluster struct {
		first, second *seqpb.SetStatus
		assigned      RangesBySet
		moves         []*seqpb.MoveStatus
	}
	for name, c := range map[string]struct {
		change func(*cluster)
		want   RangesBySet
	}{
		"emptied":         {func(*cluster) {}, RangesBySet{"s2": {"uid:100-200"}}},
		"healthy":         {func(c *cluster) { c.second.Ranges = []string{"uid:100-200"} }, RangesBySet{}},
		"stale":           {func(c *cluster) { c.second.Ranges = []string{"uid:100-150"} }, RangesBySet{"s2": {"uid:150-200"}}},
		"moved meanwhile": {func(c *cluster) { c.first.Ranges = []string{"uid:0-200"} }, RangesBySet{}},
		"moving":          {func(c *cluster) { c.moves = []*seqpb.MoveStatus{{Ranges: []string{"uid:100-200"}}} }, RangesBySet{}},
		"dropped":         {func(c *cluster) { c.first.DroppedSpaces = []string{"uid"} }, RangesBySet{}},
		"closed":          {func(c *cluster) { c.second.Closed = "for a restore" }, RangesBySet{}},
		"leaderless":      {func(c *cluster) { c.second.Stores = nil }, RangesBySet{}},
		"unassigned":      {func(c *cluster) { c.assigned = RangesBySet{"": {"uid:100-200"}} }, RangesBySet{"": {"uid:100-200"}}},
	} {
		led := []*seqpb.StoreStatus{{Role: "leader"}}
		state := cluster{
			first:    &seqpb.SetStatus{Name: "s1", Stores: led, Ranges: []string{"uid:0-100"}},
			second:   &seqpb.SetStatus{Name: "s2", Stores: led},
			assigned: RangesBySet{"s1": {"uid:0-100"}, "s2": {"uid:100-200"}},
		}
		c.change(&state)
		got := FindMissing(state.assigned, []Set{{SetStatus: state.first}, {SetStatus: state.second}}, state.moves)
		if !reflect.DeepEqual(got, c.want) || len(MissingProblems(got)) != len(c.want) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

func TestRangeThatIsMissingOnceIsNotConfirmed(t *testing.T) {
	first := RangesBySet{"s1": {"uid:0-10"}, "s2": {"uid:100-200"}}
	second := RangesBySet{"s1": {"uid:10-20"}, "s2": {"uid:100-200"}, "s3": {"uid:200-300"}}
	if got := ConfirmedMissing(first, second); !reflect.DeepEqual(got, RangesBySet{"s2": {"uid:100-200"}}) {
		t.Error(got)
	}
}
