package region

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// memoryDir is on disk, because macOS has no tmpfs. An arena there survives a reboot, but is then
// rejected because its boot ID differs.
var memoryDir = os.TempDir()

func BootID() (string, error) { return unix.Sysctl("kern.bootsessionuuid") }

func reserve(f *os.File, off, n int64) error { return writeZeros(f, off, n) }

func mapFile(fd int, n int64) (mem []byte, unmap func() error, err error) {
	mem, err = unix.Mmap(fd, 0, int(n), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	return mem, func() error { return unix.Munmap(mem) }, err
}

func makeHuge([]byte) error { return errors.ErrUnsupported }
