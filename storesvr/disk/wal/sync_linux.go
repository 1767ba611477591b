package wal

import (
	"os"

	"golang.org/x/sys/unix"
)

// syncData leaves out the file's modification time, which would cost a commit of the file system's
// journal.
func syncData(f *os.File) error { return unix.Fdatasync(int(f.Fd())) }
