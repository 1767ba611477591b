// Package files provides shared helpers for atomic writes and size-limited reads.
package files

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
)

// Replace atomically replaces a file's contents with b. Readers, and a restart after a crash, see
// either the old or the new contents in full. The directory is not synced, so a power failure may
// restore the old file.
func Replace(path string, b []byte, mode os.FileMode) (err error) {
	f, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".tmp*")
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, os.Remove(f.Name()))
		}
	}()
	_, err = f.Write(b)
	if err == nil {
		err = f.Chmod(mode)
	}
	if err == nil {
		err = f.Sync()
	}
	if e := f.Close(); err == nil {
		err = e
	}
	if err != nil {
		return err
	}
	return os.Rename(f.Name(), path)
}

// SettingsMax bounds configuration, token, certificate and key files.
const SettingsMax = 4 << 20

// ReadSettings reads a file of at most SettingsMax bytes. The limit also stops it from reading
// forever from a device or a pipe.
func ReadSettings(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, SettingsMax+1))
	if err == nil && len(b) > SettingsMax {
		return nil, fmt.Errorf("%s is larger than the limit of %d MiB: check that it is the right file", path, SettingsMax>>20)
	}
	return b, err
}
