package region

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

const memoryDir = "/dev/shm"

// BootID returns an identifier that changes with every reboot.
func BootID() (string, error) {
	id, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return strings.TrimSpace(string(id)), err
}

// reserve allocates memory or disk blocks for the bytes [off, off+n), so that touching them cannot
// fault.
func reserve(f *os.File, off, n int64) error {
	for {
		err := unix.Fallocate(int(f.Fd()), 0, off, n)
		switch {
		case errors.Is(err, unix.EINTR):
			continue
		case errors.Is(err, unix.EOPNOTSUPP):
			return writeZeros(f, off, n)
		}
		return err
	}
}

// mapFile creates a shared mapping of the first n bytes of a file, at an address that is aligned
// for huge pages.
func mapFile(fd int, n int64) (mem []byte, unmap func() error, err error) {
	whole := uintptr(n) + hugePageBytes
	mapping, err := unix.MmapPtr(-1, 0, nil, whole, unix.PROT_NONE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS|unix.MAP_NORESERVE)
	if err != nil {
		return nil, nil, err
	}
	unmap = func() error { return unix.MunmapPtr(mapping, whole) }
	at := unsafe.Add(mapping, -uintptr(mapping)&(hugePageBytes-1))
	if _, err := unix.MmapPtr(fd, 0, at, uintptr(n), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED|unix.MAP_FIXED); err != nil {
		if uerr := unmap(); uerr != nil {
			return nil, nil, fmt.Errorf("%w, and: %w", err, uerr)
		}
		return nil, nil, err
	}
	return unsafe.Slice((*byte)(at), n), unmap, nil
}

func makeHuge(mem []byte) error { return unix.Madvise(mem, unix.MADV_COLLAPSE) }
