package recovery

import (
	"bufio"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/seqsvr/seqsvr/internal/shell"
	"github.com/seqsvr/seqsvr/storesvr/backup"
)

// progressEvery is the interval of the lines that report a long read.
const progressEvery = 5 * time.Second

// ReadNamed verifies one backup, given by its path or URL. It reports its progress to notes.
func ReadNamed(ctx context.Context, name string, notes io.Writer) (*Copy, error) {
	c := &Copy{Name: name, Origin: Named, place: Dir(""), file: name}
	if !IsPipe(name) {
		var err error
		if c, err = peekNamed(ctx, name); err != nil {
			return nil, err
		}
	}
	c.Err = c.verify(ctx, notes, "")
	return c, c.namedErr()
}

// IsPipe reports whether the named file can be read only once.
func IsPipe(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.Mode().Type() == fs.ModeNamedPipe
}

func peekNamed(ctx context.Context, name string) (*Copy, error) {
	if name == "-" || IsPipe(name) {
		return nil, errors.New("a backup cannot be read from standard input or a pipe here: save it to a file, which may be compressed with gzip")
	}
	place, err := placeOf(name, true)
	if err != nil {
		return nil, err
	}
	c := &Copy{Name: name, Origin: Named, place: place, file: name}
	if c.Err = c.readHead(ctx); errors.Is(c.Err, fs.ErrNotExist) {
		ofSets, _ := filepath.Glob(name + ".*")
		if ofSets = slices.DeleteFunc(ofSets, companion.MatchString); len(ofSets) > 0 {
			for i, file := range ofSets {
				ofSets[i] = shell.Quote(file)
			}
			return nil, fmt.Errorf("there is no %s: each Set has a file of its own: use %s", name, strings.Join(ofSets, " "))
		}
	}
	return c, c.namedErr()
}

func (c *Copy) readHead(ctx context.Context) error {
	r, err := decompress(c.place.Peek(ctx, c.file))
	if err != nil {
		return err
	}
	defer r.Close()
	c.Summary, c.Applied, err = backup.ReadHead(r)
	return err
}

// verify reads the whole copy. It keeps a download in the scratch directory, unless that is empty.
// Without room there, each later read downloads the copy again.
func (c *Copy) verify(ctx context.Context, notes io.Writer, scratch string) error {
	r, err := c.Open(ctx)
	if err != nil {
		return err
	}
	defer r.Close()
	t := &transfer{name: c.Name, notes: notes, reported: time.Now()}
	if c.remote() && scratch != "" {
		if t.kept, err = os.CreateTemp(scratch, ".backup-"); err == nil {
			_ = os.Remove(t.kept.Name()) // Even a killed process then leaves no secrets behind.
		}
	}
	highestUID := map[string]uint64{}
	whole, err := backup.Read(io.TeeReader(r, t), func(n backup.Counter) error {
		highestUID[n.Space.Name] = max(highestUID[n.Space.Name], n.Key.UID())
		return nil
	})
	if err == nil && c.Meta != nil && !whole.Made.Equal(c.Made) {
		err = errors.New("it was replaced while the command ran")
	}
	if err != nil {
		discard(t.kept)
		return err
	}
	c.Summary, c.Bytes, c.download, c.highestUID = whole, t.bytes, t.kept, highestUID
	return nil
}

// transfer counts, reports and keeps the bytes of a copy.
type transfer struct {
	name     string
	notes    io.Writer
	reported time.Time
	bytes    int64
	kept     *os.File
}

func (t *transfer) Write(b []byte) (int, error) {
	if t.bytes += int64(len(b)); time.Since(t.reported) >= progressEvery {
		t.reported = time.Now()
		fmt.Fprintf(t.notes, "reading %s: %.1f MB so far\n", t.name, float64(t.bytes)/1e6)
	}
	if t.kept != nil {
		if _, err := t.kept.Write(b); err != nil {
			discard(t.kept)
			t.kept = nil
		}
	}
	return len(b), nil
}

func discard(f *os.File) {
	if f != nil {
		f.Close()
		_ = os.Remove(f.Name()) // Windows cannot remove an open file.
	}
}

// Open returns the backup's bytes.
func (c *Copy) Open(ctx context.Context) (io.ReadCloser, error) {
	if c.download != nil {
		return io.NopCloser(io.NewSectionReader(c.download, 0, c.Bytes)), nil
	}
	return decompress(c.place.Open(ctx, c.file))
}

// decompress undoes gzip, if the file begins with its mark.
func decompress(file io.ReadCloser, err error) (io.ReadCloser, error) {
	if err != nil {
		return nil, err
	}
	buffered := bufio.NewReader(file)
	var r io.Reader = buffered
	if mark, _ := buffered.Peek(2); string(mark) == "\x1f\x8b" {
		if r, err = gzip.NewReader(buffered); err != nil {
			return nil, errors.Join(err, file.Close())
		}
	}
	return struct {
		io.Reader
		io.Closer
	}{r, file}, nil
}
