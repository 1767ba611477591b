//go:build unix

package format

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"

	"github.com/seqsvr/seqsvr/internal/files"
)

// tryLock returns false and no error if another process holds the lock.
func tryLock(f *os.File) (bool, error) {
	err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	if errors.Is(err, unix.EWOULDBLOCK) || errors.Is(err, unix.EINTR) {
		return false, nil
	}
	return err == nil, err
}

// fileBytes maps the first size bytes of a file. The data is valid until release is called.
func fileBytes(f *os.File, size int) (data []byte, release func(), err error) {
	data, err = unix.Mmap(int(f.Fd()), 0, size, unix.PROT_READ, unix.MAP_SHARED)
	return data, func() { _ = unix.Munmap(data) }, err
}

// Free returns the number of bytes available on the directory's file system. The error is
// errors.ErrUnsupported if the file system reports no size, as a tmpfs without a limit does.
func Free(dir string) (uint64, error) {
	free, err := files.Free(dir)
	if err != nil {
		return 0, &IOError{Path: dir, Op: "statfs", Err: err}
	}
	return free, nil
}

// willNeed starts to read mapped pages from the disk, without waiting for them.
func willNeed(pages []byte) { _ = unix.Madvise(pages, unix.MADV_WILLNEED) }

// DiskReads counts the pages that this process has read from the disk, including those it asked for
// ahead. It adds the page faults that waited for one, because some file systems count only those.
func DiskReads() int64 {
	const blocksPerPage = 4096 / 512
	var usage unix.Rusage
	_ = unix.Getrusage(unix.RUSAGE_SELF, &usage)             // fails only for a wrong argument
	return int64(usage.Majflt + usage.Inblock/blocksPerPage) //nolint:unconvert // the fields have 32 bits on some platforms
}
