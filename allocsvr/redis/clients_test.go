package redis

import (
	"context"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testenv"
)

// The test runs real Python, Go and Node.js client libraries with their default settings, which
// covers their connection setup and reply parsing.
func TestPythonGoAndNodeClientLibrariesWork(t *testing.T) {
	testenv.Long(t)
	if testing.Short() {
		t.Skip("builds and fetches clients")
	}
	for name, c := range map[string]struct {
		prepare, use []string
	}{
		"python": {[]string{"/usr/bin/python3", "-c", "import redis"}, []string{"/usr/bin/python3", "client.py"}},
		"go":     {[]string{"go", "list", "-deps", "."}, []string{"go", "run", "."}},
		"node":   {[]string{"npm", "install", "--no-audit", "--no-fund", "--ignore-scripts"}, []string{"node", "client.js"}},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			if err := os.CopyFS(dir, os.DirFS(filepath.Join("testdata/clients", name))); err != nil {
				t.Fatal(err)
			}
			run := func(args ...string) ([]byte, error) {
				ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
				defer cancel()
				cmd := exec.CommandContext(ctx, args[0], args[1:]...)
				cmd.Dir = dir
				return cmd.CombinedOutput()
			}
			if out, err := run(c.prepare...); err != nil {
				t.Skipf("its clients are not here, and cannot be fetched: %q: %v %s", c.prepare, err, out)
			}
			s, _ := start(t, Config{})
			host, port, err := net.SplitHostPort(s.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			if out, err := run(append(c.use, host, port)...); err != nil {
				t.Errorf("%v\n%s", err, out)
			}
		})
	}
}
