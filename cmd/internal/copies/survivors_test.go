package copies

import (
	"testing"

	"github.com/seqsvr/seqsvr/storesvr/state"
)

func TestReceivedKeysGetTheMarginsThatTheirSourceHasGainedSinceItsBackup(t *testing.T) {
	source := &Copy{Missed: 5}
	source.Set, source.Untouched = "s2", 100
	p := &Plan{Sources: []*Copy{source}, survivors: []*state.Meta{
		{Genesis: state.Genesis{Set: "s3"}, Untouched: 9000},
		{Genesis: state.Genesis{Set: "s2"}, Untouched: 700},
	}}
	p.CarrySourceMargins()
	if source.Missed != 605 {
		t.Errorf("the copy has missed %d, want 605", source.Missed)
	}
}
