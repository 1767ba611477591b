package deploytest_test

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// Some libraries print a warning at start if they do not know the Go version.
func TestProgramsPrintOnlyTheirOwnErrors(t *testing.T) {
	testenv.Slow(t)
	for _, name := range []string{"seqsvr", "seqctl", "storesvr", "allocsvr"} {
		var stderr strings.Builder
		cmd := exec.Command(testenv.Binary(t, name), "--no-such-flag")
		cmd.Stderr = &stderr
		if err := cmd.Run(); err == nil || !strings.HasPrefix(stderr.String(), "error: ") {
			t.Errorf("%s: got %v and %q, want only an error about the flag", name, err, &stderr)
		}
	}
}
