package router

import (
	"fmt"
	"io"
	"os"

	"github.com/seqsvr/seqsvr/internal/files"
)

// cacheError reports that an existing route cache file cannot be used, or that writing one failed.
// The caller can continue by fetching the routes from the cluster.
func cacheError(path string, err error) error {
	return fmt.Errorf("route cache %s: %w: it is replaced at the next change of routes; delete it if this recurs", path, err)
}

// Load reads a table written by Save. It returns os.ErrNotExist if the file is missing, and
// another error if the file is truncated, corrupt or in another format.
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
		return nil, cacheError(path, err)
	}
	t, err := Decode(b)
	if err != nil {
		return nil, cacheError(path, err)
	}
	return t, nil
}

// Save replaces the cache file atomically. After a crash the file holds either the old table or the
// new one, and a reader never sees a partial table.
func Save(path string, t *Table) error {
	// A power failure may undo this write. That is safe, because stale routes only cause redirects.
	if err := files.Replace(path, Encode(t), 0o600); err != nil {
		return cacheError(path, err)
	}
	return nil
}
