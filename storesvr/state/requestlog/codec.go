package requestlog

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// The request log is encoded as a header and a list of chunks. Fields are little-endian, and their
// sizes are given in bytes:
//
//	header: the fields of Header in order (8 each) · number of entries (8)
//	chunk:  NowMS (8) · AgeMS (8) · entries
//	entry:  key position (8) · request ID (16) · first number (8) · count (4) · key space (2)
//
// The top bit of the first number, which no number uses, is Entry.Counted.
const (
	countedBit     = 1 << 63
	chunkHeadBytes = 16
	// EntryBytes is the size of an encoded entry.
	EntryBytes = 38
)

var le = binary.LittleEndian

type head struct {
	Header
	Entries uint64
}

// AppendHead encodes the log's Header and entry count, and appends them to b.
func (l *Log) AppendHead(b []byte) []byte {
	b, _ = binary.Append(b, le, head{l.Header, uint64(l.Len())}) // cannot fail for a fixed-size value
	return b
}

// Append appends the chunk's encoding.
func (c *Chunk) Append(b []byte) []byte {
	b = le.AppendUint64(le.AppendUint64(b, uint64(c.NowMS)), uint64(c.AgeMS))
	for i := range c.Entries {
		b = c.Entries[i].Append(b)
	}
	return b
}

// Append encodes the entry and appends it to b.
func (e *Entry) Append(b []byte) []byte {
	first := uint64(e.First)
	if e.Counted {
		first |= countedBit
	}
	b = le.AppendUint64(le.AppendUint64(le.AppendUint64(b, uint64(e.Position)), e.ID[0]), e.ID[1])
	return le.AppendUint16(le.AppendUint32(le.AppendUint64(b, first), e.Count), uint16(e.Space))
}

// ParseEntries decodes a list of entries.
func ParseEntries(b []byte) ([]Entry, error) {
	if len(b)%EntryBytes != 0 {
		return nil, fmt.Errorf("%d bytes is not a valid size for a list of request IDs", len(b))
	}
	entries := make([]Entry, 0, len(b)/EntryBytes)
	for ; len(b) > 0; b = b[EntryBytes:] {
		first := le.Uint64(b[24:])
		e := Entry{
			Position: terms.Position(le.Uint64(b)), ID: [2]uint64{le.Uint64(b[8:]), le.Uint64(b[16:])},
			First: terms.Seq(first &^ countedBit), Counted: first&countedBit != 0,
			Count: le.Uint32(b[32:]), Space: terms.SpaceID(le.Uint16(b[36:])),
		}
		if e.First == 0 || e.Count == 0 {
			return nil, fmt.Errorf("a request ID with %d numbers from %d", e.Count, e.First)
		}
		entries = append(entries, e)
	}
	return entries, nil
}

// ParseHead decodes the output of AppendHead: the Header and the number of entries.
func ParseHead(b []byte) (h Header, entries uint64, err error) {
	var v head
	if n, err := binary.Decode(b, le, &v); err != nil || n != len(b) {
		return h, 0, errors.New("the head of the request IDs has the wrong size")
	}
	return v.Header, v.Entries, nil
}

// Parse decodes a Log from the output of AppendHead. It calls nextChunk to fetch each encoded chunk
// of entries.
func Parse(encodedHead []byte, nextChunk func(number uint64) ([]byte, error)) (l Log, err error) {
	var left uint64
	if l.Header, left, err = ParseHead(encodedHead); err != nil {
		return Log{}, err
	}
	for left > 0 {
		number, want := l.First+uint64(len(l.Chunks)), min(left, ChunkEntries)
		b, err := nextChunk(number)
		if err != nil {
			return Log{}, err
		}
		if uint64(len(b)) != chunkHeadBytes+want*EntryBytes {
			return Log{}, fmt.Errorf("chunk %d of the request IDs has %d bytes, want %d entries", number, len(b), want)
		}
		c := Chunk{NowMS: int64(le.Uint64(b)), AgeMS: int64(le.Uint64(b[8:]))}
		if c.Entries, err = ParseEntries(b[chunkHeadBytes:]); err != nil {
			return Log{}, err
		}
		l.Chunks, left = append(l.Chunks, c), left-want
	}
	return l, nil
}

// AppendMarks appends the encoding of marks of Evicted: 8 bytes each.
func AppendMarks(b []byte, marks []uint64) []byte {
	b, _ = binary.Append(b, le, marks) // cannot fail for fixed-size values
	return b
}

// ParseMarks decodes the output of AppendMarks.
func ParseMarks(b []byte) ([]uint64, error) {
	marks := make([]uint64, len(b)/8)
	if n, err := binary.Decode(b, le, marks); err != nil || n != len(b) {
		return nil, fmt.Errorf("%d bytes is not a valid size for a list of marks", len(b))
	}
	return marks, nil
}
