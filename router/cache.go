package router

import (
	"fmt"
	"io"
	"os"

	"github.com/seqsvr/seqsvr/internal/files"
)

// CacheError: a cache file cannot be used. A missing file is not one; see Load.
// Going on without it costs one fetch of the table.
type CacheError struct {
	Path string
	Err  error
}

func (e *CacheError) Error() string {
	return fmt.Sprintf("route cache %s: %v: it is replaced at the next change of routes; delete it if this recurs", e.Path, e.Err)
}

func (e *CacheError) Unwrap() error { return e.Err }

// Load reads a table saved by Save. A missing file is os.ErrNotExist; one that
// is torn, corrupt, foreign or of another format is a *CacheError.
func Load(path string) (*Table, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, CacheBytesMax+1))
	if err == nil && len(b) > CacheBytesMax {
		err = fmt.Errorf("larger than %d bytes", CacheBytesMax)
	}
	if err != nil {
		return nil, &CacheError{Path: path, Err: err}
	}
	t, err := Decode(b)
	if err != nil {
		return nil, &CacheError{Path: path, Err: err}
	}
	return t, nil
}

// Save replaces the file in one step: after a crash it holds the old table or
// the new one. A reader never sees a part of one.
func Save(path string, t *Table) error {
	// An older table that a power cut brings back is only slower.
	if err := files.Replace(path, Encode(t), 0o600); err != nil {
		return &CacheError{Path: path, Err: err}
	}
	return nil
}
