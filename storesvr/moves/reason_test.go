package moves

import (
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/sets"
)

func TestReasonForAbortedMigrationIsValidUTF8(t *testing.T) {
	head := strings.Repeat("x", sets.ReasonBytesMax-2)
	for reason, want := range map[string]string{"": "", "a\xffb": "a?b", head + "é": head + "é", head + "éx": head + "é", head + "€": head} {
		if got := validReason(reason); got != want {
			t.Errorf("%q: %q, want %q", reason, got, want)
		}
	}
	stored := &sets.Move{State: sets.MoveAborted, Reason: (head + "€")[:sets.ReasonBytesMax]}
	if got := new(Service).moveStatus(stored, nil).Reason; got != head+"?" {
		t.Errorf("the status has the reason %q", got)
	}
}
