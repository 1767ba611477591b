package format

import (
	"errors"
	"io"
	"os"

	"golang.org/x/sys/windows"
)

// This file exists for seqctl, which handles data directories on Windows. Stores do not run there.

func tryLock(f *os.File) (bool, error) {
	err := windows.LockFileEx(windows.Handle(f.Fd()), windows.LOCKFILE_EXCLUSIVE_LOCK|windows.LOCKFILE_FAIL_IMMEDIATELY, 0, 1, 0, &windows.Overlapped{})
	if errors.Is(err, windows.ERROR_LOCK_VIOLATION) {
		return false, nil
	}
	return err == nil, err
}

func fileBytes(f *os.File, size int) (data []byte, release func(), err error) {
	data = make([]byte, size)
	_, err = io.ReadFull(io.NewSectionReader(f, 0, int64(size)), data)
	return data, func() {}, err
}

// Free returns the number of bytes available on the directory's file system.
func Free(dir string) (free uint64, err error) {
	path, err := windows.UTF16PtrFromString(dir)
	if err == nil {
		err = windows.GetDiskFreeSpaceEx(path, &free, nil, nil)
	}
	if err != nil {
		return 0, &IOError{Path: dir, Op: "free space", Err: err}
	}
	return free, nil
}

func willNeed([]byte) {}

// DiskReads returns 0, because no store runs on Windows.
func DiskReads() int64 { return 0 }
