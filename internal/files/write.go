package files

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
)

// Private is the mode of a file that only its owner may read.
const Private os.FileMode = 0o600

// Write atomically replaces a file with what content writes. Readers, and a restart after a crash,
// see either the old or the new file in full. If Write returns nil, the new file survives a power
// failure.
func Write(path string, mode os.FileMode, content func(io.Writer) error) error {
	f, err := os.CreateTemp(filepath.Dir(path), TempPrefix(path))
	if err != nil {
		return err
	}
	Own(f.Name())
	err = content(f)
	if err == nil && mode != Private { // The file is already private, and some network file systems refuse chmod.
		err = f.Chmod(mode)
	}
	if err == nil {
		err = f.Sync()
	}
	if closeErr := f.Close(); err == nil {
		err = closeErr
	}
	if err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return SyncDir(filepath.Dir(path))
}

// TempPrefix begins the name of the temporary file that an interrupted Write leaves beside path.
func TempPrefix(path string) string { return "." + filepath.Base(path) + "-" }

// Replace is like Write, for contents that are in memory.
func Replace(path string, b []byte, mode os.FileMode) error {
	return Write(path, mode, func(w io.Writer) error {
		_, err := w.Write(b)
		return err
	})
}

// MkdirAll is like os.MkdirAll, but the directories that it creates survive a power failure.
func MkdirAll(dir string, mode os.FileMode) error {
	var top string       // the highest directory that is created
	var parents []string // the directories that gain an entry
	for d := filepath.Clean(dir); d != filepath.Dir(d); d = filepath.Dir(d) {
		if _, err := os.Stat(d); !errors.Is(err, fs.ErrNotExist) {
			break
		}
		top, parents = d, append(parents, filepath.Dir(d))
	}
	if err := os.MkdirAll(dir, mode); err != nil {
		return err
	}
	if top != "" {
		Own(top)
	}
	for _, parent := range parents {
		if err := SyncDir(parent); err != nil {
			return err
		}
	}
	return nil
}

// MkdirPrivate creates a directory that no other account can enter, or closes an existing one to them.
// It tolerates a refused change of mode if the directory or its parent keeps out all but the group: a
// platform that assigns a new user to each run grants access through the group.
func MkdirPrivate(dir string) error {
	if err := MkdirAll(dir, 0o700); err != nil {
		return err
	}
	info, err := os.Stat(dir)
	if err != nil || info.Mode().Perm()&0o077 == 0 {
		return err
	}
	refused := os.Chmod(dir, info.Mode()&^0o077)
	if parent, err := os.Stat(filepath.Dir(dir)); err == nil && parent.Mode()&info.Mode()&0o001 == 0 {
		return nil
	}
	return refused
}

// SyncOutput makes a redirected standard output survive a power failure. It does nothing unless w
// is a regular file.
func SyncOutput(w io.Writer) error {
	f, ok := w.(*os.File)
	if !ok {
		return nil
	}
	info, err := f.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return err
	}
	if err := f.Sync(); err != nil {
		return err
	}
	// The shell created the file, so only Linux can tell its directory. A deleted file has none.
	path, err := filepath.EvalSymlinks(fmt.Sprintf("/proc/self/fd/%d", f.Fd()))
	if err == nil {
		return SyncDir(filepath.Dir(path))
	}
	return nil
}
