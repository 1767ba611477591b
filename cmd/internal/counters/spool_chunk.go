package counters

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"errors"
	"io"
	"slices"

	"github.com/seqsvr/seqsvr/internal/pack"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// spoolBufferBytes is the size of a read or write. A merge needs one buffer per chunk.
const spoolBufferBytes = 32 << 10

// encodedCounter starts with a spooled counter in this form:
//
//	size of it all (4 bytes) · position (8) · space (2) · number, line and identity (uvarints) ·
//	whether the key is a fingerprint (1) · key
//
// The fields of fixed size are its head.
type encodedCounter []byte

const (
	positionAt       = 4
	spaceAt          = 12
	spooledHeadBytes = 14
)

func appendSpooled(b []byte, c *SpooledRow) []byte {
	head := len(b)
	b = binary.LittleEndian.AppendUint32(b, 0)
	b = binary.LittleEndian.AppendUint64(b, uint64(c.Position))
	b = binary.LittleEndian.AppendUint16(b, uint16(c.Space))
	for _, field := range [...]uint64{uint64(c.Number), uint64(c.Line), c.Identity} {
		b = binary.AppendUvarint(b, field)
	}
	b = append(pack.Bool(b, c.IsFingerprint), c.Key...)
	binary.LittleEndian.PutUint32(b[head:], uint32(len(b)-head))
	return b
}

func (e encodedCounter) size() int { return int(binary.LittleEndian.Uint32(e)) }

// A place is the part of a counter that nearly always decides its order.
type place struct {
	position terms.Position
	// offset is where the counter starts in its chunk, while that is being sorted.
	offset uint32
	space  terms.SpaceID
}

// compare orders places as the stores keep keys. It ignores their offsets.
func (p place) compare(other place) int {
	if p.space != other.space {
		return cmp.Compare(p.space, other.space)
	}
	return cmp.Compare(p.position, other.position)
}

func (e encodedCounter) place() place {
	return place{
		position: terms.Position(binary.LittleEndian.Uint64(e[positionAt:])),
		space:    terms.SpaceID(binary.LittleEndian.Uint16(e[spaceAt:])),
	}
}

func (e encodedCounter) decode() SpooledRow {
	at, b := e.place(), e[spooledHeadBytes:e.size()]
	var fields [3]uint64
	for i := range fields {
		var size int
		fields[i], size = binary.Uvarint(b)
		b = b[size:]
	}
	return SpooledRow{
		Space:         at.space,
		Position:      at.position,
		Key:           string(b[1:]),
		Number:        int64(fields[0]),
		Line:          int(fields[1]),
		Identity:      fields[2],
		IsFingerprint: b[0] != 0,
	}
}

// compareAtSamePlace orders two counters that have the same place.
func compareAtSamePlace(a, b encodedCounter) int {
	first, second := a.decode(), b.decode()
	return cmp.Or(cmp.Compare(first.Key, second.Key), cmp.Compare(first.Line, second.Line))
}

// chunk holds unsorted counters in memory. It keeps them encoded, so the garbage collector has no
// pointers to follow, and sorting moves only their places.
type chunk struct {
	encoded encodedCounter
	places  []place
}

func (c *chunk) add(counter *SpooledRow) {
	c.places = append(c.places, place{position: counter.Position, offset: uint32(len(c.encoded)), space: counter.Space})
	c.encoded = appendSpooled(c.encoded, counter)
}

// emptied returns an empty chunk that reuses the memory of c.
func (c *chunk) emptied() chunk { return chunk{c.encoded[:0], c.places[:0]} }

func (c *chunk) writeSorted(to io.Writer) error {
	slices.SortFunc(c.places, func(a, b place) int {
		if order := a.compare(b); order != 0 {
			return order
		}
		return compareAtSamePlace(c.encoded[a.offset:], c.encoded[b.offset:])
	})
	w := bufio.NewWriterSize(to, spoolBufferBytes)
	for _, p := range c.places {
		rest := c.encoded[p.offset:]
		_, _ = w.Write(rest[:rest.size()]) // Flush reports any error
	}
	return w.Flush()
}

// chunkReader reads what chunk.writeSorted wrote.
type chunkReader struct {
	// at is the current counter. It is valid until the next call to next.
	at    encodedCounter
	place place

	from *bufio.Reader
}

func newChunkReader(from io.Reader) *chunkReader {
	return &chunkReader{from: bufio.NewReaderSize(from, spoolBufferBytes)}
}

// next moves to the next counter. It returns io.EOF after the last.
func (r *chunkReader) next() error {
	head, err := r.from.Peek(spooledHeadBytes)
	if len(head) == 0 && errors.Is(err, io.EOF) {
		return err
	}
	if err == nil {
		size := encodedCounter(head).size()
		r.at = slices.Grow(r.at[:0], size)[:size]
		_, err = io.ReadFull(r.from, r.at)
	}
	if err != nil {
		return errors.New("the temporary file cannot be read: " + err.Error()) // not io.EOF, which ends the chunk
	}
	r.place = r.at.place()
	return nil
}

func (r *chunkReader) precedes(other *chunkReader) bool {
	if r.place != other.place {
		return r.place.compare(other.place) < 0
	}
	return compareAtSamePlace(r.at, other.at) < 0
}
