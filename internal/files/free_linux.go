package files

import "syscall"

// availableBytes multiplies by Frsize, the unit of Linux's block counts. Bsize is only the preferred size of a
// transfer, which is 256 times as large on some shared folders of virtual machines.
func availableBytes(s *syscall.Statfs_t) uint64 { return s.Bavail * uint64(s.Frsize) }
