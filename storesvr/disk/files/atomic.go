package files

import (
	"os"
	"path/filepath"
)

// WriteAtomic replaces a file so that a crash leaves either the old or the new contents.
func WriteAtomic(path string, b []byte) error {
	tmp := path + ".tmp"
	f, err := os.OpenFile(tmp, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o600)
	if err != nil {
		return &IOError{Path: tmp, Op: "create", Err: err}
	}
	_, err = f.Write(b)
	if err == nil {
		err = f.Sync()
	}
	if cerr := f.Close(); err == nil {
		err = cerr
	}
	if err != nil {
		return &IOError{Path: tmp, Op: "write", Err: err}
	}
	if err := os.Rename(tmp, path); err != nil {
		return &IOError{Path: path, Op: "rename", Err: err}
	}
	return SyncDir(filepath.Dir(path))
}

// SyncDir syncs a directory, so that its entries survive a crash.
func SyncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return &IOError{Path: dir, Op: "open", Err: err}
	}
	err = d.Sync()
	if cerr := d.Close(); err == nil {
		err = cerr
	}
	if err != nil {
		return &IOError{Path: dir, Op: "sync", Err: err}
	}
	return nil
}
