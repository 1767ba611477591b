package cluster

import (
	"testing"

	"golang.org/x/sys/unix"
)

func TestDirectoryUnlocksWhileAForkedChildHasTheDescriptor(t *testing.T) {
	dir := t.TempDir()
	for range 2 {
		i, err := lockDir(dir, 1, 1)
		must(t, err)
		inherited, err := unix.Dup(int(i.lock.Fd()))
		must(t, err)
		t.Cleanup(func() { _ = unix.Close(inherited) })
		must(t, i.unlock())
	}
}
