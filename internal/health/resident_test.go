package health

import (
	"slices"
	"testing"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func TestResidentSpacesAreCheckedAcrossNodes(t *testing.T) {
	for name, tc := range map[string]struct {
		change func(n *seqpb.AllocStatus)
		want   []Kind
	}{
		"two can just hold all": {func(*seqpb.AllocStatus) {}, nil},
		"more keys":             {func(n *seqpb.AllocStatus) { n.Report.ArenaResidentBytes += 2 }, []Kind{arenaNoSpare}},
		"one smaller arena":     {func(n *seqpb.AllocStatus) { n.Report.ArenaCapacityBytes-- }, []Kind{arenaNoSpare}},
		"a drain":               {func(n *seqpb.AllocStatus) { n.State, n.Report.ArenaResidentBytes = "draining", 700<<20 }, nil},
		"another setting":       {func(n *seqpb.AllocStatus) { n.Steps[0].Resident = false }, nil},
		"evictions":             {func(n *seqpb.AllocStatus) { n.Steps[0].Evicting = true }, []Kind{residentEvicting}},
		"an older release":      {func(n *seqpb.AllocStatus) { n.Report, n.Steps[0].Resident = nil, false }, nil},
	} {
		s := &inspection{Set: &Set{SetStatus: &seqpb.SetStatus{Name: "s1"}}}
		for _, id := range []string{"a1", "a2", "a3"} {
			s.Allocs = append(s.Allocs, &seqpb.AllocStatus{
				Id: id, State: "serving", Steps: []*seqpb.SpaceSteps{{Space: "uid", Resident: true}, {Space: "conv"}},
				Report: &seqpb.NodeReport{ArenaResidentBytes: 600 << 20, ArenaCapacityBytes: 900 << 20},
			})
		}
		tc.change(s.Allocs[1])
		s.checkResidentSpaces()
		if !slices.EqualFunc(s.found, tc.want, func(p Problem, k Kind) bool { return p.Kind == k }) {
			t.Errorf("%s: found %v, want %v", name, s.found, tc.want)
		}
	}
}
