package httpapi_test

import (
	"context"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testenv"
)

func TestOpenAPIDocumentPassesLinter(t *testing.T) {
	testenv.Slow(t)
	if testing.Short() {
		t.Skip("fetches a linter")
	}
	description, err := filepath.Abs("openapi.json")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	run := func(name string, args ...string) ([]byte, error) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		cmd := exec.CommandContext(ctx, name, args...)
		cmd.Dir, cmd.Env = dir, append(cmd.Environ(), "REDOCLY_TELEMETRY=off", "REDOCLY_SUPPRESS_UPDATE_NOTICE=true")
		return cmd.CombinedOutput()
	}
	if out, err := run("npm", "install", "--no-audit", "--no-fund", "--ignore-scripts", "@redocly/cli@2.83.0"); err != nil {
		t.Skipf("the linter is not here, and cannot be fetched: %v %s", err, out)
	}
	// Skip the lint rule that requires a 4xx response: the "default" response covers all errors.
	if out, err := run(filepath.Join(dir, "node_modules/.bin/redocly"), "lint", description, "--max-problems=20", "--skip-rule=operation-4xx-response"); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
