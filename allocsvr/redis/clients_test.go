package redis

import (
	"context"
	"net"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// The test runs real Python, Go and Node.js client libraries with their default settings, which
// covers their connection setup and reply parsing.
func TestPythonGoAndNodeClientLibrariesWork(t *testing.T) {
	testenv.Long(t)
	if testing.Short() {
		t.Skip("builds a client")
	}
	testenv.DependOnSources(t)
	t.Run("python", func(t *testing.T) {
		testenv.NeedPythonModule(t, "redis")
		runClientProgram(t, "python", nil, "/usr/bin/python3", "client.py")
	})
	t.Run("go", func(t *testing.T) {
		testenv.NeedGoModules(t, "testdata/clients/go", ".")
		program := filepath.Join(t.TempDir(), "client")
		build := exec.CommandContext(t.Context(), "go", "-C", "testdata/clients/go", "build", "-buildvcs=false", "-o", program, ".")
		if out, err := build.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		runClientProgram(t, "go", nil, program)
	})
	t.Run("node", func(t *testing.T) {
		runClientProgram(t, "node", []string{"NODE_PATH=" + testenv.NodeModules(t)}, "node", "client.js")
	})
}

// runClientProgram starts a server, and runs the program in the language's directory with the
// server's host and port as its last arguments.
func runClientProgram(t *testing.T, language string, env []string, program string, args ...string) {
	t.Helper()
	s, _ := start(t, Config{})
	host, port, err := net.SplitHostPort(s.Addr().String())
	testenv.Must(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, append(args, host, port)...)
	cmd.Dir = filepath.Join("testdata/clients", language)
	cmd.Env = append(cmd.Environ(), env...)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
