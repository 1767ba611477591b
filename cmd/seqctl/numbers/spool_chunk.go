package numbers

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"errors"
	"io"
	"slices"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// spoolBufferBytes is the size of a read or write. A merge needs one buffer per chunk.
const spoolBufferBytes = 32 << 10

// A counter is stored as a head, which is the size of the rest in 4 bytes, then its position in 8 bytes,
// its space, number, line and identity as varints, and its key.
const spooledHeadBytes = 4

func appendSpooled(b []byte, c *spooled) []byte {
	head := len(b)
	b = binary.LittleEndian.AppendUint32(b, 0)
	b = binary.LittleEndian.AppendUint64(b, uint64(c.Position))
	for _, field := range [...]uint64{uint64(c.Space), uint64(c.Number), uint64(c.Line), c.Identity} {
		b = binary.AppendUvarint(b, field)
	}
	b = append(b, c.Key...)
	binary.LittleEndian.PutUint32(b[head:], uint32(len(b)-head-spooledHeadBytes))
	return b
}

// spooledBytes returns the size of the encoded counter at the start of b, which must hold its head.
func spooledBytes(b []byte) int { return spooledHeadBytes + int(binary.LittleEndian.Uint32(b)) }

// decodeSpooled returns the counter at the start of b.
func decodeSpooled(b []byte) spooled {
	b = b[spooledHeadBytes:spooledBytes(b)]
	position, b := binary.LittleEndian.Uint64(b), b[8:]
	var fields [4]uint64
	for i := range fields {
		var size int
		fields[i], size = binary.Uvarint(b)
		b = b[size:]
	}
	return spooled{
		Space:    terms.SpaceID(fields[0]),
		Position: terms.Position(position),
		Key:      string(b),
		Number:   int64(fields[1]),
		Line:     int(fields[2]),
		Identity: fields[3],
	}
}

// chunk holds unsorted counters in memory. It keeps them encoded, so the garbage collector has no
// pointers to follow, and sorting moves only their places.
type chunk struct {
	encoded []byte
	places  []place
}

// place is the part of a counter that nearly always decides its order, and its offset in the chunk.
type place struct {
	position terms.Position
	offset   uint32
	space    terms.SpaceID
}

func (c *chunk) add(counter *spooled) {
	c.places = append(c.places, place{counter.Position, uint32(len(c.encoded)), counter.Space})
	c.encoded = appendSpooled(c.encoded, counter)
}

// emptied returns an empty chunk that reuses the memory of c.
func (c *chunk) emptied() chunk { return chunk{c.encoded[:0], c.places[:0]} }

func (c *chunk) compare(a, b place) int {
	if a.space != b.space {
		return cmp.Compare(a.space, b.space)
	}
	if a.position != b.position {
		return cmp.Compare(a.position, b.position)
	}
	first, second := decodeSpooled(c.encoded[a.offset:]), decodeSpooled(c.encoded[b.offset:])
	return first.compare(&second)
}

func (c *chunk) writeSorted(to io.Writer) error {
	slices.SortFunc(c.places, c.compare)
	w := bufio.NewWriterSize(to, spoolBufferBytes)
	for _, p := range c.places {
		rest := c.encoded[p.offset:]
		_, _ = w.Write(rest[:spooledBytes(rest)]) // Flush reports any error
	}
	return w.Flush()
}

// chunkReader reads what chunk.writeSorted wrote.
type chunkReader struct {
	at     spooled
	from   *bufio.Reader
	buffer []byte
}

func newChunkReader(from io.Reader) *chunkReader {
	return &chunkReader{from: bufio.NewReaderSize(from, spoolBufferBytes)}
}

// next moves to the next counter. It returns io.EOF after the last.
func (r *chunkReader) next() error {
	head, err := r.from.Peek(spooledHeadBytes)
	if len(head) == 0 {
		return err
	}
	if err == nil {
		size := spooledBytes(head)
		r.buffer = slices.Grow(r.buffer[:0], size)[:size]
		_, err = io.ReadFull(r.from, r.buffer)
	}
	if err != nil {
		return errors.New("the temporary file cannot be read: " + err.Error()) // not io.EOF, which ends the chunk
	}
	r.at = decodeSpooled(r.buffer)
	return nil
}
