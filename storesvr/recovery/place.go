package recovery

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/seqsvr/seqsvr/internal/files"
	"github.com/seqsvr/seqsvr/storesvr/backup"
	"github.com/seqsvr/seqsvr/storesvr/backup/bucket"
)

// Place holds backups. The names that it lists are complete, such as paths or URLs.
type Place interface {
	// String is the name of the place itself.
	String() string
	List(ctx context.Context) (names []string, err error)
	Open(ctx context.Context, name string) (io.ReadCloser, error)
	// Peek is like Open, for a caller that reads only the start.
	Peek(ctx context.Context, name string) (io.ReadCloser, error)
	// Join returns the complete name of a file in the place. Put and Remove take the file's own name.
	Join(file string) string
	// Put stores a file durably. Readers see all of it or nothing.
	Put(ctx context.Context, file string, content io.Reader, size int64) error
	Remove(ctx context.Context, file string) error
}

// Dir is a directory of backups.
type Dir string

func (d Dir) String() string { return string(d) }

// List implements Place. A directory that does not exist is empty.
func (d Dir) List(context.Context) (names []string, err error) {
	entries, err := os.ReadDir(string(d))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries {
		// Unfinished backups and the restore journal are hidden files.
		if !strings.HasPrefix(e.Name(), ".") && (e.Type().IsRegular() || e.Type() == fs.ModeSymlink) {
			names = append(names, filepath.Join(string(d), e.Name()))
		}
	}
	return names, err
}

// Open implements Place.
func (Dir) Open(_ context.Context, name string) (io.ReadCloser, error) { return os.Open(name) }

// Peek implements Place.
func (d Dir) Peek(ctx context.Context, name string) (io.ReadCloser, error) { return d.Open(ctx, name) }

// Join implements Place.
func (d Dir) Join(file string) string { return filepath.Join(string(d), file) }

// Put implements Place.
func (d Dir) Put(_ context.Context, file string, content io.Reader, _ int64) error {
	if err := files.MkdirAll(string(d), 0o700); err != nil {
		return err
	}
	return backup.File(d.Join(file), func(w io.Writer) error {
		_, err := io.Copy(w, content)
		return err
	})
}

// Remove implements Place.
func (d Dir) Remove(_ context.Context, file string) error { return os.Remove(d.Join(file)) }

// IsFolder reports whether a path or URL names a place, and not one backup.
func IsFolder(name string) bool {
	if bucket.IsURL(name) {
		return !namedLikeBackup(name)
	}
	info, err := os.Stat(name)
	return err == nil && info.IsDir()
}

// placeOf returns the named place or, if isFile is set, the one that holds the named file.
func placeOf(name string, isFile bool) (Place, error) {
	if !bucket.IsURL(name) {
		if isFile {
			name = filepath.Dir(name)
		}
		return Dir(name), nil
	}
	u, err := bucket.Parse(name)
	if err != nil {
		return nil, err
	}
	if isFile {
		u, _ = u.Split()
	}
	return openBucket(u)
}

func baseName(name string) string {
	if u, err := bucket.Parse(name); err == nil {
		name = u.Key
	}
	return filepath.Base(name)
}

func namedLikeBackup(name string) bool { return strings.Contains(baseName(name), backup.Suffix) }

// canonical returns one spelling for all names of the same file or directory.
func canonical(name string) string {
	if u, err := bucket.Parse(name); err == nil {
		return u.Canonical()
	}
	if target, err := filepath.EvalSymlinks(name); err == nil {
		name = target
	}
	if absolute, err := filepath.Abs(name); err == nil {
		return absolute
	}
	return name
}
