//go:build unix

package files

import (
	"errors"
	"io/fs"
	"os"
	"syscall"
)

// SyncDir makes the files that were created, renamed or removed in a directory stay so after a
// power failure.
func SyncDir(dir string) error {
	d, err := os.Open(dir)
	if errors.Is(err, fs.ErrPermission) {
		// A drop directory can be written but not opened, which leaves only a sync of everything.
		syscall.Sync() //nolint:errcheck,nolintlint // it has no result on Linux
		return nil
	}
	if err != nil {
		return err
	}
	err = d.Sync()
	if errors.Is(err, syscall.EINVAL) || errors.Is(err, errors.ErrUnsupported) {
		err = nil // Some network and FUSE file systems cannot sync a directory.
	}
	return errors.Join(err, d.Close())
}
