package snapshots

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

// A snapshot stream is a header (magic, version) followed by chunks:
//
//	kind (1 byte) · payload length (4, little-endian) · CRC32C of kind, length and payload (4) · payload
//
// The chunks appear in this order: one head chunk with the applied index and the meta state; the
// request IDs of exact spaces, if any (their header, then their chunks); the parcels, if any; the
// records with their gaps, in key order; and a trailer with the totals and the checksum of
// everything before it. Nothing follows the trailer.
const (
	SnapshotMagic   = "SEQSNAP\n"
	snapshotVersion = 2

	chunkHead     = 1
	chunkRecords  = 2
	chunkTrailer  = 3
	chunkRequests = 4
	// Cluster version 5 introduced chunkGenerated.
	chunkGenerated = 5
	// Cluster version 6 introduced chunkParcel.
	chunkParcel = 6

	chunkHeaderBytes = 1 + 4 + 4
	// chunkTarget is the size at which a chunk of records is written. chunkMax is the largest chunk
	// that a reader accepts.
	chunkTarget = 64 << 10
	chunkMax    = 64 << 20
)

// Source is a point-in-time view of a state.
type Source interface {
	Head() (applied uint64, meta *state.Meta)
	// Each visits all keys in order.
	Each(func(terms.Key, state.Record, []state.Gap) error) error
}

// Summary describes the contents of a snapshot.
type Summary struct {
	Applied uint64
	Meta    *state.Meta
	Records uint64
	Bytes   uint64
	// Checksum covers the whole stream up to the trailer.
	Checksum uint32
}

type chunkWriter struct {
	w   io.Writer
	buf []byte
	sum Summary
	n   uint64
}

func (c *chunkWriter) write(b []byte) error {
	c.sum.Checksum = crc32.Update(c.sum.Checksum, format.Castagnoli, b)
	c.sum.Bytes += uint64(len(b))
	_, err := c.w.Write(b)
	return err
}

func (c *chunkWriter) chunk(kind byte, payload []byte) error {
	if len(payload) > chunkMax {
		return &format.SnapshotError{What: fmt.Sprintf("chunk of %d bytes, at most %d are allowed", len(payload), chunkMax)}
	}
	var h [chunkHeaderBytes]byte
	h[0] = kind
	binary.LittleEndian.PutUint32(h[1:], uint32(len(payload)))
	binary.LittleEndian.PutUint32(h[5:], chunkSum(h[:5], payload))
	if err := c.write(h[:]); err != nil {
		return err
	}
	c.n++
	return c.write(payload)
}

func chunkSum(head, payload []byte) uint32 {
	return crc32.Update(crc32.Checksum(head, format.Castagnoli), format.Castagnoli, payload)
}

// Write streams src to w in constant memory.
func Write(w io.Writer, src Source) (Summary, error) {
	c := &chunkWriter{w: w}
	if err := c.write(binary.LittleEndian.AppendUint32([]byte(SnapshotMagic), snapshotVersion)); err != nil {
		return c.sum, err
	}
	c.sum.Applied, c.sum.Meta = src.Head()
	if err := c.chunk(chunkHead, format.EncodeHead(c.sum.Applied, c.sum.Meta)); err != nil {
		return c.sum, err
	}
	if err := c.requests(chunkRequests, &c.sum.Meta.Requests); err != nil {
		return c.sum, err
	}
	if err := c.requests(chunkGenerated, &c.sum.Meta.Generated); err != nil {
		return c.sum, err
	}
	if err := c.parcels(c.sum.Meta.Parcels); err != nil {
		return c.sum, err
	}
	var value []byte
	send := func() error {
		err := c.chunk(chunkRecords, c.buf)
		c.buf = c.buf[:0]
		return err
	}
	err := src.Each(func(k terms.Key, r state.Record, gaps []state.Gap) error {
		c.sum.Records++
		value = codec.EncodeRecord(value[:0], r, gaps)
		c.buf = binary.AppendUvarint(format.AppendKey(c.buf, k), uint64(len(value)))
		if c.buf = append(c.buf, value...); len(c.buf) < chunkTarget {
			return nil
		}
		return send()
	})
	if err == nil && len(c.buf) > 0 {
		err = send()
	}
	if err != nil {
		return c.sum, err
	}
	sum := c.sum
	return sum, c.trailer()
}

func (c *chunkWriter) trailer() error {
	sum := c.sum
	t := binary.LittleEndian.AppendUint64(nil, sum.Records)
	t = binary.LittleEndian.AppendUint64(t, c.n)
	t = binary.LittleEndian.AppendUint64(t, sum.Bytes)
	t = binary.LittleEndian.AppendUint32(t, sum.Checksum)
	return c.chunk(chunkTrailer, t)
}

// Reader is the Source of a snapshot stream.
type Reader struct {
	r   *bufio.Reader
	buf []byte
	sum Summary
	n   uint64
}

func (c *Reader) read(b []byte) error {
	if _, err := io.ReadFull(c.r, b); err != nil {
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		return &format.SnapshotError{What: "it ends early", Err: err}
	}
	c.sum.Checksum = crc32.Update(c.sum.Checksum, format.Castagnoli, b)
	c.sum.Bytes += uint64(len(b))
	return nil
}

// chunk reads and verifies the next chunk. The payload is valid until the next call.
func (c *Reader) chunk() (kind byte, payload []byte, before Summary, err error) {
	before = c.sum
	var h [chunkHeaderBytes]byte
	if err := c.read(h[:]); err != nil {
		return 0, nil, before, err
	}
	n := int(binary.LittleEndian.Uint32(h[1:]))
	if n > chunkMax {
		return 0, nil, before, &format.SnapshotError{What: fmt.Sprintf("chunk of %d bytes, at most %d are allowed", n, chunkMax)}
	}
	// Grow the buffer as bytes arrive, so that a corrupt length cannot force a large allocation.
	c.buf = c.buf[:0]
	for len(c.buf) < n {
		at := len(c.buf)
		c.buf = append(c.buf, make([]byte, min(n-at, chunkTarget))...)
		if err := c.read(c.buf[at:]); err != nil {
			return 0, nil, before, err
		}
	}
	if chunkSum(h[:5], c.buf) != binary.LittleEndian.Uint32(h[5:]) {
		return 0, nil, before, &format.SnapshotError{What: fmt.Sprintf("chunk %d", c.n+1), Err: format.ErrChecksum}
	}
	c.n++
	return h[0], c.buf, before, nil
}

// ReadMeta returns a snapshot's metadata, without its request IDs and parcels. It may read beyond it.
func ReadMeta(r io.Reader) (*state.Meta, error) {
	c := &Reader{r: bufio.NewReader(r)}
	_, meta, err := c.meta()
	return meta, err
}

func (c *Reader) meta() (uint64, *state.Meta, error) {
	b := make([]byte, len(SnapshotMagic)+4)
	if err := c.read(b); err != nil {
		return 0, nil, err
	}
	if string(b[:len(SnapshotMagic)]) != SnapshotMagic {
		return 0, nil, &format.SnapshotError{What: "it does not begin like a snapshot"}
	}
	if v := binary.LittleEndian.Uint32(b[len(SnapshotMagic):]); v != snapshotVersion {
		return 0, nil, &format.SnapshotError{What: fmt.Sprintf("format version %d, this binary reads %d", v, snapshotVersion)}
	}
	kind, payload, _, err := c.chunk()
	if err != nil {
		return 0, nil, err
	}
	if kind != chunkHead {
		return 0, nil, &format.SnapshotError{What: fmt.Sprintf("expected the head chunk, found a chunk of kind %d", kind)}
	}
	applied, meta, err := format.DecodeHead(payload)
	if tooNew := format.NewerError("the snapshot or backup", err); tooNew != nil {
		return 0, nil, tooNew
	}
	if err != nil {
		return 0, nil, &format.SnapshotError{What: "head", Err: err}
	}
	return applied, meta, nil
}

func (c *Reader) head() (uint64, *state.Meta, error) {
	applied, meta, err := c.meta()
	if err != nil {
		return 0, nil, err
	}
	if meta.Requests, err = c.requests(chunkRequests); err != nil {
		return 0, nil, err
	}
	if meta.Generated, err = c.requests(chunkGenerated); err != nil {
		return 0, nil, err
	}
	meta.Parcels, err = c.parcels(len(meta.Sections))
	return applied, meta, err
}

// NewSource reads the metadata at the start of a snapshot stream.
func NewSource(r io.Reader) (_ *Reader, err error) {
	c := &Reader{r: bufio.NewReaderSize(r, chunkTarget)}
	c.sum.Applied, c.sum.Meta, err = c.head()
	return c, err
}

// Summary is complete once Each has succeeded.
func (c *Reader) Summary() Summary { return c.sum }

func (c *Reader) Head() (uint64, *state.Meta) { return c.sum.Applied, c.sum.Meta }

// Each reads and verifies the rest of the stream, and may be called only once. The data must not be used before it
// has succeeded.
func (c *Reader) Each(each func(terms.Key, state.Record, []state.Gap) error) error {
	var prev terms.Key
	for {
		kind, payload, before, err := c.chunk()
		if err != nil {
			return err
		}
		if kind == chunkTrailer {
			if err := c.trailer(payload, before); err != nil {
				return err
			}
			break
		}
		if kind != chunkRecords {
			return &format.SnapshotError{What: fmt.Sprintf("chunk of kind %d out of place", kind)}
		}
		for len(payload) > 0 {
			k, value, rest, err := nextItem(payload)
			if err == nil && c.sum.Records > 0 && prev.Compare(k) >= 0 {
				err = fmt.Errorf("key %v after %v", k, prev)
			}
			if err == nil {
				err = c.item(k, value, each)
			}
			if err != nil {
				return &format.SnapshotError{What: fmt.Sprintf("chunk %d", c.n), Err: err}
			}
			prev, payload = k, rest
		}
	}
	if _, err := c.r.ReadByte(); !errors.Is(err, io.EOF) {
		return &format.SnapshotError{What: "bytes follow its trailer", Err: err}
	}
	return nil
}

func nextItem(b []byte) (k terms.Key, value, rest []byte, err error) {
	if len(b) < format.KeyBytes {
		return k, nil, nil, errors.New("it ends inside a key")
	}
	k, b = format.KeyAt(b), b[format.KeyBytes:]
	n, w := binary.Uvarint(b)
	if w <= 0 || n > uint64(len(b)-w) {
		return k, nil, nil, errors.New("it ends inside a value")
	}
	return k, b[w : w+int(n)], b[w+int(n):], nil
}

func (c *Reader) item(k terms.Key, value []byte, each func(terms.Key, state.Record, []state.Gap) error) error {
	r, gaps, err := codec.DecodeRecord(value)
	if err != nil {
		return err
	}
	c.sum.Records++
	return each(k, r, gaps)
}

func (c *Reader) trailer(b []byte, before Summary) error {
	if len(b) != 3*8+4 {
		return &format.SnapshotError{What: fmt.Sprintf("trailer of %d bytes", len(b))}
	}
	le := binary.LittleEndian
	for _, t := range []struct {
		what        string
		found, want uint64
	}{
		{"records", c.sum.Records, le.Uint64(b)},
		{"chunks", c.n - 1, le.Uint64(b[8:])},
		{"bytes", before.Bytes, le.Uint64(b[16:])},
		{"checksum", uint64(before.Checksum), uint64(le.Uint32(b[24:]))},
	} {
		if t.found != t.want {
			return &format.SnapshotError{What: fmt.Sprintf("%s: found %d, its trailer says %d", t.what, t.found, t.want)}
		}
	}
	c.sum.Bytes, c.sum.Checksum = before.Bytes, before.Checksum
	return nil
}
