package httpapi_test

import (
	"context"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func TestOpenAPIDocumentPassesLinter(t *testing.T) {
	testenv.Slow(t)
	linter := filepath.Join(testenv.NodeModules(t), ".bin/redocly")
	testenv.DependOnSources(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	// Skip the lint rule that requires a 4xx response: the "default" response covers all errors.
	cmd := exec.CommandContext(ctx, linter, "lint", "openapi.json", "--max-problems=20", "--skip-rule=operation-4xx-response")
	cmd.Env = append(cmd.Environ(), "REDOCLY_TELEMETRY=off", "REDOCLY_SUPPRESS_UPDATE_NOTICE=true", "TMPDIR="+t.TempDir())
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
