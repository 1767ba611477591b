package testenv

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
)

// outputDirs hold what builds and package managers write.
var outputDirs = []string{"bin", "build", "dist", "node_modules", "target", "__pycache__"}

// packageDir is the directory in which go test started this process. A test may leave it.
var packageDir, errPackageDir = os.Getwd()

// DependOnSources makes the cached result of this package's tests depend on every source file in
// the repository. Go's test cache sees only the files that the test process itself touches, so a
// test must call this if a child process reads sources, as a compiler or an interpreter does.
func DependOnSources(t testing.TB) {
	t.Helper()
	Must(t, statSources())
}

var statSources = sync.OnceValue(func() error {
	root, err := repositoryRoot()
	if err != nil {
		return err
	}
	// Go records each call of os.Open and os.Stat, which DirFS makes without cleaning the path.
	tree := os.DirFS(root)
	return fs.WalkDir(tree, ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || path == "." {
			return err
		}
		if !entry.IsDir() {
			_, _ = fs.Stat(tree, path) // a failure is recorded too
			return nil
		}
		if strings.HasPrefix(entry.Name(), ".") || slices.Contains(outputDirs, entry.Name()) {
			return fs.SkipDir
		}
		return nil
	})
})

// Repository returns the files of the repository. It finds them from the test's first directory, because
// a build with -trimpath does not record where its sources are.
func Repository(t testing.TB) fs.FS {
	t.Helper()
	root, err := repositoryRoot()
	Must(t, err)
	return os.DirFS(root)
}

// repositoryRoot returns the root in the form PACKAGE/../.., which must not be cleaned: the test
// cache ignores a path unless it begins with the directory of the test's module, and some tests are
// in nested modules.
func repositoryRoot() (string, error) {
	if errPackageDir != nil {
		return "", errPackageDir
	}
	for dir := packageDir; ; dir += "/.." {
		if _, err := os.Stat(dir + "/cmd/seqsvr"); err == nil {
			return dir, nil
		}
		if filepath.Join(dir, "..") == filepath.Clean(dir) {
			return "", errors.New("the test must run inside the seqsvr repository")
		}
	}
}
