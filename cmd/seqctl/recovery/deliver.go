package recovery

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
	"time"

	"github.com/seqsvr/seqsvr/cmd/internal/copies"
	"github.com/seqsvr/seqsvr/cmd/seqctl/app"
	"github.com/seqsvr/seqsvr/storesvr/backup"
)

// deliver sends a backup to its destination, verifies it, and prints its summary.
func deliver(ctx context.Context, a *app.App, path string, content func(io.Writer) error) (err error) {
	var c *copies.Copy
	var summary io.Writer = &a.Out
	streams := isStream(path)
	if streams {
		summary = a.Err
		c, err = writeStream(a, path, content)
	} else if err = writeFile(a, path, content); err == nil {
		c, err = copies.ReadNamed(ctx, path, a.Err)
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

// writeFile reports a file that it replaces. It does not refuse, because scheduled backups write
// to the same name each time.
func writeFile(a *app.App, path string, content func(io.Writer) error) error {
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target
	}
	old, absent := os.Lstat(path)
	if absent == nil && old.IsDir() {
		return fmt.Errorf("%s is a directory: name a file", path)
	}
	if absent == nil && old.Mode().Type() == fs.ModeSymlink {
		return fmt.Errorf("%s is a link to a file that does not exist: name that file", path)
	}
	if err := backup.File(path, content); err != nil {
		return err
	}
	if absent == nil {
		fmt.Fprintf(a.Err, "note: replaced %s, which had %d bytes and was written at %s\n", path, old.Size(), old.ModTime().UTC().Format(time.RFC3339))
	}
	return nil
}

// writeStream verifies the backup on its way, because it cannot be read back.
func writeStream(a *app.App, path string, content func(io.Writer) error) (c *copies.Copy, err error) {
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
	return &copies.Copy{Name: path, Summary: summary, Bytes: math.MaxInt64 - counted.N}, errors.Join(err, finish())
}
