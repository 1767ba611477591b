//go:build linux || darwin

package files

import (
	"errors"
	"syscall"
)

// Free returns the number of bytes available on the directory's file system. The error is
// errors.ErrUnsupported if the file system reports no size, as a tmpfs without a limit does.
func Free(dir string) (uint64, error) {
	var s syscall.Statfs_t
	if err := syscall.Statfs(dir, &s); err != nil {
		return 0, err
	}
	if s.Blocks == 0 {
		return 0, errors.ErrUnsupported
	}
	return availableBytes(&s), nil
}
