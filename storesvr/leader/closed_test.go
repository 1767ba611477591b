package leader

import (
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/internal/status"
)

func TestOutOfServiceErrorSuggestsReopeningOnlyIfSetHasData(t *testing.T) {
	for reason, reopen := range map[string]bool{
		status.FoundClosed: false,
		"it was founded closed, for a backup to be restored": false,
		"an operator closed it":                              true,
	} {
		text := closedText(reason)
		if !strings.Contains(text, status.RecoveryRunbook) || !strings.Contains(text, "--counters") || strings.Contains(text, "seqctl reopen") != reopen {
			t.Errorf("%q: want a recovery with --counters, and seqctl reopen: %v", text, reopen)
		}
	}
}
