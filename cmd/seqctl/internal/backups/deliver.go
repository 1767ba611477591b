package backups

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/storesvr/backup"
	"github.com/seqsvr/seqsvr/storesvr/recovery"
)

// deliver sends a backup to its destination, verifies it, and prints its summary.
func deliver(ctx context.Context, a *app.App, path string, content func(io.Writer) error) (err error) {
	var c *recovery.Copy
	var summary io.Writer = &a.Out
	streams := isStream(path)
	if streams {
		summary = a.Err
		c, err = writeStream(a, path, content)
	} else {
		c, err = writeFile(ctx, a, path, content)
	}
	if err != nil {
		return err
	}
	if err := c.CheckWasOpen(); err != nil {
		fmt.Fprintf(a.Err, "warning: %v\n", err)
	}
	if j := describe(c); streams || !a.AsJSON(j) {
		fmt.Fprintf(summary, "%s  set %s, %d keys, %d bytes, as of %s\n", j.File, j.Set, j.Keys, j.Bytes, j.Made)
	}
	return nil
}

func isStandardOutput(path string) bool { return path == "-" || path == "/dev/stdout" }

// isStream reports whether a destination must be written to, and not replaced.
func isStream(path string) bool {
	info, err := os.Stat(path)
	return isStandardOutput(path) || strings.HasPrefix(path, "/dev/fd/") || err == nil && !info.IsDir() && !info.Mode().IsRegular()
}

// writeFile replaces an existing file only by a verified backup that continues it.
func writeFile(ctx context.Context, a *app.App, name string, content func(io.Writer) error) (c *recovery.Copy, err error) {
	path := name
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target
	}
	old, absent := os.Lstat(path)
	if absent == nil && old.IsDir() {
		return nil, fmt.Errorf("%s is a directory: name a file", path)
	}
	if absent == nil && old.Mode().Type() == fs.ModeSymlink {
		return nil, fmt.Errorf("%s is a link to a file that does not exist: name that file", path)
	}
	err = backup.File(path, func(w io.Writer) error {
		if err := content(w); err != nil {
			return err
		}
		// w is the temporary file, which takes the place of path once this function has succeeded.
		if c, err = recovery.ReadNamed(ctx, w.(*os.File).Name(), a.Err); err != nil {
			return err
		}
		if absent == nil {
			if err := c.CheckReplaces(ctx, path); err != nil {
				return fmt.Errorf("%s is kept: %w: move it aside, name another file, or recover from it if this cluster should have its counters", path, err)
			}
		}
		c.Name = name
		return nil
	})
	return c, err
}

// writeStream verifies the backup on its way, because it cannot be read back.
func writeStream(a *app.App, path string, content func(io.Writer) error) (c *recovery.Copy, err error) {
	var to io.Writer = &a.Out
	finish := a.Out.Sync
	if !isStandardOutput(path) {
		f, err := os.OpenFile(path, os.O_WRONLY, 0)
		if err != nil {
			return nil, err
		}
		to, finish = f, f.Close
	} else if a.Colours {
		return nil, errors.New("standard output is a terminal: redirect it, or name a file")
	}
	r, w := io.Pipe()
	var writing sync.WaitGroup
	writing.Go(func() { w.CloseWithError(content(io.MultiWriter(to, w))) })
	counted := &io.LimitedReader{R: r, N: math.MaxInt64}
	summary, err := backup.Read(counted, nil)
	r.CloseWithError(err)
	writing.Wait()
	return &recovery.Copy{Name: path, Summary: summary, Bytes: math.MaxInt64 - counted.N}, errors.Join(err, finish())
}
