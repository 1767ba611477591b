package backups

import (
	"context"
	"errors"
	"strings"
	"testing"
)

func TestInterruptedRestoreWarnsThatClusterIssuesNoNumbers(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for _, closes := range []bool{false, true} {
		r := &restoring{close: closes}
		text := r.incomplete(ctx, errors.New("interrupted: nothing was done")).Error()
		if strings.Contains(text, "nothing was done") || strings.Contains(text, "closed Sets issue no numbers") != closes {
			t.Errorf("--close=%v: %s", closes, text)
		}
	}
}
