//go:build linux

package arena

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

func smallTmpfs(t *testing.T, bytes int64) string {
	t.Helper()
	dir := t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprintf("size=%d", bytes)); err != nil {
		t.Skip("cannot mount a tmpfs:", err)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(dir, unix.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
	return dir
}

func TestFullFileSystemReturnsErrorInsteadOfSIGBUS(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("mounting a small tmpfs needs root")
	}
	dir := smallTmpfs(t, 2<<20)
	o := testOptions(nil)
	o.Path = filepath.Join(dir, "arena")
	a := openArena(t, o)
	wantFull(t, a, 0)
	st, err := os.Stat(o.Path)
	if err != nil {
		t.Fatal(err)
	}
	if st.Size() != a.Stats().Reserved {
		t.Fatalf("the file has %d bytes, %d are reserved", st.Size(), a.Stats().Reserved)
	}
}
