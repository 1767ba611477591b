package fromtable

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/seqsvr/seqsvr/cmd/internal/counters"
	"github.com/seqsvr/seqsvr/internal/rediskey"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/recovery"
)

// file is one value of --counters.
type file struct {
	space, path string
	in          *os.File
	// size is that at which the end of the file was checked.
	size    int64
	options counters.Options
	sorted  counters.Spool
	table   recovery.Table
}

// openFile refuses a file whose end cannot be trusted. The end of a pipe may be that of a failed export.
func openFile(space, path string) (*file, error) {
	if info, err := os.Stat(path); path == "-" || (err == nil && !info.Mode().IsRegular()) {
		return nil, fmt.Errorf("%s is not a regular file: save the export, and check that it has succeeded", path)
	}
	in, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	f := &file{space: space, path: path, in: in}
	if err := f.checkEnd(); err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", path, err), in.Close())
	}
	return f, nil
}

func (f *file) checkEnd() error {
	info, err := f.in.Stat()
	if err != nil {
		return err
	}
	if f.size, f.table.Exported = info.Size(), info.ModTime(); f.size == 0 {
		return errors.New("it is empty: export the counters again")
	}
	end := make([]byte, min(2, f.size))
	if _, err := f.in.ReadAt(end, f.size-int64(len(end))); err != nil {
		return err
	}
	last := strings.TrimSuffix(string(end), "\x00") // In UTF-16LE, a zero byte follows the line break.
	if !strings.HasSuffix(last, "\n") && !strings.HasSuffix(last, "\r") {
		return errors.New("it does not end with a line break, so it may be truncated: " +
			"export the counters again, or add the line break if the last row is complete")
	}
	return nil
}

func (f *file) close() {
	f.sorted.Close()
	_ = f.in.Close() // It was only read.
}

// read validates every row. One invalid row refuses the file, because its key would repeat numbers.
func (f *file) read(ctx context.Context, out io.Writer, o counters.Options, scratch string) error {
	r, err := counters.NewReader(f.in, o)
	if err != nil {
		return err
	}
	f.options, f.sorted.Dir = o, scratch
	reading := newProgress(ctx, out, f.path+": read")
	if err := r.Each(func(row counters.Row) error {
		key, err := f.keyOf(r, &row)
		if err != nil {
			return fmt.Errorf("line %d: %w", row.Line, err)
		}
		if err := reading.step(); err != nil {
			return err
		}
		// With the key's lower half as its text, the spool's order is exactly that of the stores.
		lower := binary.BigEndian.AppendUint64(nil, key.Lo)
		return f.sorted.Add(counters.SpooledRow{Position: key.Position(), Key: string(lower), Number: row.Number})
	}); err != nil {
		return err
	}
	if read, err := f.in.Seek(0, io.SeekEnd); err != nil || read != f.size {
		return errors.Join(errors.New("it has changed while it was read: wait for the export to finish"), err)
	}
	if r.HidesBlanks() && f.table.Space.Kind == terms.KindName {
		return errors.New("it is padded for display, which hides spaces at the end of a name: " +
			"use the manual's export, or pass --blanks trim if no name begins or ends with a space")
	}
	fmt.Fprintf(out, "read %d rows of %s: %s\n", f.sorted.Count, f.path, r.Describe())
	f.table.Rows = func(visit func(terms.Key, terms.Seq) error) error {
		comparing := newProgress(ctx, out, f.path+": compared")
		return f.sorted.EachCounter(func(row counters.SpooledRow) error {
			if err := comparing.step(); err != nil {
				return err
			}
			key := terms.Key{Space: f.table.Space.ID, Hi: uint64(row.Position), Lo: binary.BigEndian.Uint64([]byte(row.Key))}
			return visit(key, terms.Seq(row.Number))
		})
	}
	return nil
}

// keyOf maps a row to a key as seqctl import does with --space. It refuses to guess a name, because the right
// name would restart at 1.
func (f *file) keyOf(r *counters.Reader, row *counters.Row) (terms.Key, error) {
	switch space := &f.table.Space; {
	case row.Err != nil:
		return terms.Key{}, row.Err
	case row.Fingerprint != "":
		hash, of, err := counters.ParseFingerprint(row.Fingerprint)
		if err == nil && (of != space.Name || space.Kind != terms.KindName) {
			err = fmt.Errorf("the fingerprint is valid only in a space of names called %.64q", of)
		}
		return space.KeyOfHash(hash), err
	case strings.EqualFold(row.LikeFingerprintOf, space.Name) && !f.options.TakesKeysLiterally():
		return terms.Key{}, fmt.Errorf(`key %.100q looks like a fingerprint from seqctl export: give its column the `+
			`header "fingerprint", or if it is a name, pass %s`, row.Key, r.LiteralFlag())
	case space.Kind == terms.KindUID && row.IsField:
		return terms.Key{}, fmt.Errorf("space %s has uids, which have no fields", space.Name)
	case space.Kind == terms.KindUID:
		return space.ParsePadded(row.Key)
	case row.Guess != nil:
		return terms.Key{}, row.Guess
	case row.IsField:
		c, err := rediskey.Database{Names: space}.Field([]byte(row.Key), []byte(row.Field))
		return c.Key, err
	default:
		c, err := rediskey.Database{Names: space}.Key([]byte(row.Key))
		return c.Key, err
	}
}

const (
	progressEvery = 2 * time.Second
	// progressRows is the number of rows between two readings of the clock.
	progressRows = 4096
)

// progress reports a long pass over a file, and ends it when the command is interrupted.
type progress struct {
	ctx  context.Context
	out  io.Writer
	what string
	rows uint64
	said time.Time
}

func newProgress(ctx context.Context, out io.Writer, what string) *progress {
	return &progress{ctx: ctx, out: out, what: what, said: time.Now()}
}

func (p *progress) step() error {
	if p.rows++; p.rows%progressRows != 0 {
		return nil
	}
	if time.Since(p.said) >= progressEvery {
		p.said = time.Now()
		fmt.Fprintf(p.out, "%s %d rows\n", p.what, p.rows)
	}
	return p.ctx.Err()
}
