package testenv

import (
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"github.com/seqsvr/seqsvr/internal/testkit/child"
)

// built is the directory of the binaries that this process has built.
var built struct {
	sync.Mutex
	dir string
}

// Binaries returns a directory that holds the named commands of cmd/. That is SEQSVR_BIN if it is
// set. Otherwise each command is built when it is first asked for, and the package's TestMain must
// call [RemoveBinaries].
func Binaries(t testing.TB, names ...string) string {
	t.Helper()
	DependOnSources(t)
	if dir := os.Getenv("SEQSVR_BIN"); dir != "" {
		if !filepath.IsAbs(dir) {
			t.Fatalf("SEQSVR_BIN is %q: want an absolute path, because each package runs in its own directory", dir)
		}
		for _, name := range names {
			if _, err := os.Stat(filepath.Join(dir, name)); err != nil {
				t.Fatalf("SEQSVR_BIN lacks %s: %v", name, err)
			}
		}
		return dir
	}

	built.Lock()
	defer built.Unlock()
	if built.dir == "" {
		dir, err := os.MkdirTemp("", "seqsvr-bin-")
		Must(t, err)
		built.dir = dir
	}
	for _, name := range names {
		path := filepath.Join(built.dir, name)
		if _, err := os.Stat(path); err != nil {
			build(t, name, path)
		}
	}
	return built.dir
}

// Binary returns the path of one command; see [Binaries].
func Binary(t testing.TB, name string) string {
	t.Helper()
	return filepath.Join(Binaries(t, name), name)
}

func build(t testing.TB, name, path string) {
	t.Helper()
	root, err := repositoryRoot()
	Must(t, err)
	// Unlike go build, go run keeps the linked binary in the build cache, so all packages share one
	// link. With -exec, it runs "cp BINARY path" instead of the binary.
	cmd := exec.Command("go", "run", "-exec", "cp", "./cmd/"+name, path)
	cmd.Dir = filepath.Clean(root)
	Must(t, child.Run(cmd))
}

// RemoveBinaries removes what [Binaries] has built.
func RemoveBinaries() {
	built.Lock()
	defer built.Unlock()
	_ = os.RemoveAll(built.dir)
	built.dir = ""
}
