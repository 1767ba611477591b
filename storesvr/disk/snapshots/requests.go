package snapshots

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"

	"github.com/seqsvr/seqsvr/storesvr/disk/format"
	"github.com/seqsvr/seqsvr/storesvr/state/requestlog"
)

func (c *chunkWriter) requests(kind byte, l *requestlog.Log) error {
	if !l.Used() {
		return nil
	}
	b := l.AppendHead(nil)
	err := c.chunk(kind, b)
	for i := 0; i < len(l.Chunks) && err == nil; i++ {
		b = l.Chunks[i].Append(b[:0])
		err = c.chunk(kind, b)
	}
	return err
}

func (c *Reader) requests(want byte) (l requestlog.Log, err error) {
	if next, _ := c.r.Peek(1); len(next) == 0 || next[0] != want {
		return l, nil
	}
	next := func(uint64) ([]byte, error) {
		kind, payload, _, err := c.chunk()
		if err == nil && kind != want {
			err = fmt.Errorf("chunk of kind %d out of place", kind)
		}
		return payload, err
	}
	head, err := next(0)
	if err == nil {
		l, err = requestlog.Parse(head, next)
	}
	if err != nil {
		return l, &format.SnapshotError{What: "request IDs", Err: err}
	}
	return l, nil
}

// CopyWithoutRequests copies a snapshot, but leaves out its request IDs and parcels. A restore uses
// neither, because they may be out of date.
func CopyWithoutRequests(w io.Writer, r io.Reader) error {
	in, out := &Reader{r: bufio.NewReaderSize(r, chunkTarget)}, &chunkWriter{w: w}
	header := make([]byte, len(SnapshotMagic)+4)
	if err := in.read(header); err != nil {
		return err
	}
	for err := out.write(header); ; {
		if err != nil {
			return err
		}
		kind, payload, before, readErr := in.chunk()
		switch {
		case readErr != nil:
			return readErr
		case kind == chunkTrailer && len(payload) >= 8:
			in.sum.Records = binary.LittleEndian.Uint64(payload)
			out.sum.Records = in.sum.Records
			if err := in.trailer(payload, before); err != nil {
				return err
			}
			return out.trailer()
		case kind != chunkRequests && kind != chunkGenerated && kind != chunkParcel:
			err = out.chunk(kind, payload)
		}
	}
}
