package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"github.com/seqsvr/seqsvr/internal/files"
)

const diskMB = 256

// mountDisk mounts a small file system in memory at dir.
func mountDisk(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return runTool([]string{"mount", "-t", "tmpfs", "-o", fmt.Sprintf("size=%dm,mode=700", diskMB), "tmpfs", dir})
}

// fillDisk uses up the free space of a file system that is no larger than mountDisk's.
func fillDisk(dir string) (free func() error, err error) {
	file, err := os.Create(filepath.Join(dir, "filler"))
	if err != nil {
		return nil, err
	}
	// Without the sync, a later power loss would bring the file back.
	free = func() error { return errors.Join(file.Close(), os.Remove(file.Name()), files.SyncDir(dir)) }
	block := make([]byte, 1<<20)
	for i := 0; i <= diskMB && err == nil; i++ {
		_, err = file.Write(block)
	}
	if !errors.Is(err, syscall.ENOSPC) {
		return nil, errors.Join(fmt.Errorf("%s did not fill up", dir), err, free())
	}
	return free, nil
}
