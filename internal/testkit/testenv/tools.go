package testenv

import (
	"bytes"
	"cmp"
	_ "embed"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

//go:embed npm/package-lock.json
var npmLock []byte

func skipMissing(t testing.TB, what string) {
	t.Helper()
	t.Skipf("needs %s: run make tools", what)
}

// NeedPrograms skips the test unless all the programs are installed.
func NeedPrograms(t testing.TB, programs ...string) {
	t.Helper()
	for _, program := range programs {
		if _, err := exec.LookPath(program); err != nil {
			skipMissing(t, program+" on the PATH")
		}
	}
}

// NeedPythonModule skips the test unless the system's Python, /usr/bin/python3, has the module.
func NeedPythonModule(t testing.TB, module string) {
	t.Helper()
	NeedPrograms(t, "/usr/bin/python3")
	out, err := exec.CommandContext(t.Context(), "/usr/bin/python3", "-I", "-c", "import "+module).CombinedOutput()
	if bytes.Contains(out, []byte("No module named '"+module+"'")) {
		skipMissing(t, "the Python module "+module)
	}
	if err != nil {
		t.Fatalf("importing %s: %v\n%s", module, err, out)
	}
}

// NeedGoModules skips the test unless the package can be built in dir without a download.
func NeedGoModules(t testing.TB, dir, pkg string) {
	t.Helper()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(t.Context(), "go", "-C", dir, "list", "-buildvcs=false", "-deps", pkg)
	cmd.Env = append(cmd.Environ(), "GOPROXY=off")
	cmd.Stderr = &stderr
	err := cmd.Run()
	if err == nil {
		return
	}
	if bytes.Contains(stderr.Bytes(), []byte("disabled by GOPROXY=off")) {
		skipMissing(t, "Go modules that are not in the module cache")
	}
	t.Fatalf("%v: %v\n%s", cmd, err, &stderr)
}

// NodeModules returns the directory into which .ci/install has put the packages of npm/package.json.
// It skips the test if Node.js or the packages are missing, or if they have other versions.
func NodeModules(t testing.TB) string {
	t.Helper()
	NeedPrograms(t, "node")
	// os.UserCacheDir differs from the scripts' directory on macOS.
	cache := cmp.Or(os.Getenv("XDG_CACHE_HOME"), filepath.Join(os.Getenv("HOME"), ".cache"))
	dir := filepath.Join(cache, "seqsvr-ci", "npm")
	installed, err := os.ReadFile(filepath.Join(dir, "installed"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		t.Fatal(err)
	}
	if !bytes.Equal(installed, npmLock) {
		skipMissing(t, "the packages of internal/testkit/testenv/npm")
	}
	return filepath.Join(dir, "node_modules")
}
