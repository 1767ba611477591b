package copies

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/seqsvr/seqsvr/internal/bucket"
)

// Place holds backups. The names that it lists are complete, such as paths or URLs.
type Place interface {
	// String is the name of the place itself.
	String() string
	List(ctx context.Context) (names []string, err error)
	Open(ctx context.Context, name string) (io.ReadCloser, error)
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

// canonical returns one spelling for all names of the same file or directory.
func canonical(name string) string {
	if u, err := bucket.Parse(name); err == nil {
		return u.Plain()
	}
	if target, err := filepath.EvalSymlinks(name); err == nil {
		name = target
	}
	if absolute, err := filepath.Abs(name); err == nil {
		return absolute
	}
	return name
}
