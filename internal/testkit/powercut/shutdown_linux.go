package powercut

import (
	"os"

	"golang.org/x/sys/unix"
)

// These are EXT4_IOC_SHUTDOWN and EXT4_GOING_FLAGS_NOLOGFLUSH from linux/ext4.h.
const (
	iocShutdown = 0x8004587d
	noLogFlush  = 2
)

// shutDown stops the file system that holds f.
func shutDown(f *os.File) error {
	return os.NewSyscallError("ext4 shutdown", unix.IoctlSetPointerInt(int(f.Fd()), iocShutdown, noLogFlush))
}
