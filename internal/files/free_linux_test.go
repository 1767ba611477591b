package files

import (
	"syscall"
	"testing"
)

func TestFreeSpaceIsCountedInFragments(t *testing.T) {
	if got := availableBytes(&syscall.Statfs_t{Bavail: 10, Frsize: 4096, Bsize: 1 << 20}); got != 40960 {
		t.Errorf("got %d bytes", got)
	}
}
