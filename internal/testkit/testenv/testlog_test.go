package testenv

import (
	"fmt"
	"strings"
	"testing"

	"go.uber.org/zap"
)

type recorder struct {
	testing.TB
	lines []string
}

func (r *recorder) Logf(format string, args ...any) {
	r.lines = append(r.lines, fmt.Sprintf(format, args...))
}

func TestMessagesAfterTheTestAreDiscarded(t *testing.T) {
	var r recorder
	var log *zap.Logger
	t.Run("owner", func(t *testing.T) {
		r.TB = t
		log = Logger(&r)
		log.Info("during")
	})
	log.Info("after")
	if len(r.lines) != 1 || !strings.Contains(r.lines[0], "during") {
		t.Fatalf("logged %q, want only the message during the test", r.lines)
	}
}
