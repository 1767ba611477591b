package raftnode

import (
	"math"
	"testing"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

func TestTrialRefusesACommandThatPanicsOrLeavesUnloadableMetadata(t *testing.T) {
	for name, c := range map[string]struct {
		prepare func(*state.State)
		refused bool
	}{
		"harmless":       {func(*state.State) {}, false},
		"panics":         {func(s *state.State) { s.Sessions = nil }, true},
		"overflows":      {func(s *state.State) { s.NextSession = math.MaxUint64 }, true},
		"faulty already": {func(s *state.State) { s.Margins = 1 }, false},
	} {
		st := state.New(state.NewMapKeys())
		st.Apply(1, state.Genesis{Cluster: "c", ClusterID: "id", Set: "s1", Sections: 4, Spaces: terms.DefaultSpaces()}.OwningAll())
		c.prepare(st)
		if err := tryCommand(st, state.Register{Node: "a1", Addr: "a1:7100"}); (err != nil) != c.refused {
			t.Errorf("%s: %v", name, err)
		}
	}
}
