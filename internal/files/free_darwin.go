package files

import "syscall"

func availableBytes(s *syscall.Statfs_t) uint64 { return s.Bavail * uint64(s.Bsize) }
