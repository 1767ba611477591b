package leader

import (
	"testing"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

func TestShutdownWaitsUntilAllocSvrsConfirmReleasingTheirSections(t *testing.T) {
	s := situation{
		meta: &state.Meta{
			Sessions: map[terms.SessionID]*state.SessionState{1: {ID: 1}},
			Sections: []state.SectionState{{Owner: 1}},
		},
		loads: map[terms.SessionID]*load{1: {released: map[terms.Section]terms.Epoch{}}},
	}
	s.dropStaleReleases()
	s.meta.Sections[0].Owner = 0
	if s.allReleased() {
		t.Error("done before the AllocSvr knows of its release")
	}
	if s.loads[1].released = map[terms.Section]terms.Epoch{0: 1}; !s.allReleased() {
		t.Error("not done after the heartbeat")
	}
}
