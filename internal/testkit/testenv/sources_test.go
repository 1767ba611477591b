package testenv

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
	"time"
)

const processTest = `package process

import (
	"os/exec"
	"testing"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func TestServerStarts(t *testing.T) {
	defer testenv.RemoveBinaries()
	testenv.Must(t, exec.Command(testenv.Binary(t, "seqsvr")).Run())
}
`

const nestedModule = `module github.com/seqsvr/seqsvr/nested
go 1.27.0
require github.com/seqsvr/seqsvr v0.0.0
replace github.com/seqsvr/seqsvr => ../
`

// smallRepository has this package, a server that does nothing, and a process test in each of two
// modules.
func smallRepository(t *testing.T) string {
	root := t.TempDir()
	Must(t, os.CopyFS(root, fstest.MapFS{
		"go.mod":                  {Data: []byte("module github.com/seqsvr/seqsvr\ngo 1.27.0\n")},
		"cmd/seqsvr/main.go":      {Data: []byte("package main\nfunc main() {}\n")},
		"process/process_test.go": {Data: []byte(processTest)},
		"nested/process_test.go":  {Data: []byte(processTest)},
		"nested/go.mod":           {Data: []byte(nestedModule)},
	}))
	for _, name := range []string{"notify", "testkit/child", "testkit/testenv", "wire/nodeaddr"} {
		Must(t, os.CopyFS(filepath.Join(root, "internal", name), os.DirFS("../../"+name)))
	}
	// These files need further packages.
	for _, name := range []string{"leak.go", "oddnames.go", "testlog.go"} {
		Must(t, os.Remove(filepath.Join(root, "internal/testkit/testenv", name)))
	}
	// Go caches no result that depends on a file that has just been written.
	past := time.Now().Add(-time.Hour)
	Must(t, filepath.WalkDir(root, func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		return os.Chtimes(path, past, past)
	}))
	return root
}

func TestCachedProcessTestsNoticeABrokenServer(t *testing.T) {
	Long(t)
	root := smallRepository(t)
	expect := func(want string) {
		t.Helper()
		for _, dir := range []string{"process", "nested"} {
			cmd := exec.Command("go", "test", "-vet=off", ".")
			cmd.Dir = filepath.Join(root, dir)
			cmd.Env = append(cmd.Environ(), "SEQSVR_BIN=", "GOFLAGS=-trimpath")
			if out, _ := cmd.CombinedOutput(); !strings.Contains(string(out), want) {
				t.Fatalf("%s: want %q in:\n%s", dir, want, out)
			}
		}
	}
	expect("ok ")
	expect("(cached)")
	Must(t, os.WriteFile(filepath.Join(root, "cmd/seqsvr/main.go"), []byte("package main\nfunc main() { panic(1) }\n"), 0o644))
	expect("--- FAIL: TestServerStarts")
}
