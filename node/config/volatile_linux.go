package config

import "golang.org/x/sys/unix"

// inMemory reports whether a path is on tmpfs or ramfs.
func inMemory(path string) bool {
	var fs unix.Statfs_t
	if unix.Statfs(path, &fs) != nil {
		return false
	}
	magic := uint32(fs.Type)
	return magic == unix.TMPFS_MAGIC || magic == unix.RAMFS_MAGIC
}
