package router

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// The cache file consists of the magic string, the format version (2 bytes), the payload length (4
// bytes), the payload, and a CRC-32C of all preceding bytes (4 bytes). Integers are little-endian.
// The payload is the table's protocol message.
const (
	cacheMagic    = "seqroute"
	cacheFormat   = 2
	cacheHeader   = len(cacheMagic) + 2 + 4
	cacheChecksum = 4
	// CacheBytesMax limits a cache file's size, so that a large unrelated file is never loaded.
	CacheBytesMax = 64 << 20
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Encode returns the table in the cache file format.
func Encode(t *Table) []byte {
	payload, err := t.Whole().Message().Marshal(nil)
	if err != nil {
		panic(err) // marshaling numbers and strings cannot fail
	}
	b := make([]byte, 0, cacheHeader+len(payload)+cacheChecksum)
	b = append(b, cacheMagic...)
	b = binary.LittleEndian.AppendUint16(b, cacheFormat)
	b = binary.LittleEndian.AppendUint32(b, uint32(len(payload)))
	b = append(b, payload...)
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// Decode reads what Encode wrote and validates it. It never panics, and its
// memory is bounded by the input's size.
func Decode(b []byte) (*Table, error) {
	if len(b) < cacheHeader+cacheChecksum || string(b[:len(cacheMagic)]) != cacheMagic {
		return nil, errors.New("not a route cache")
	}
	if v := binary.LittleEndian.Uint16(b[len(cacheMagic):]); v != cacheFormat {
		return nil, fmt.Errorf("format version %d, this binary reads %d", v, cacheFormat)
	}
	n := binary.LittleEndian.Uint32(b[len(cacheMagic)+2:])
	if uint64(n) != uint64(len(b)-cacheHeader-cacheChecksum) {
		return nil, fmt.Errorf("torn: %d bytes of payload announced, %d there", n, len(b)-cacheHeader-cacheChecksum)
	}
	body, sum := b[:len(b)-cacheChecksum], binary.LittleEndian.Uint32(b[len(b)-cacheChecksum:])
	if got := crc32.Checksum(body, castagnoli); got != sum {
		return nil, fmt.Errorf("checksum %08x, the content has %08x", sum, got)
	}
	pb := &seqpb.RouteTable{}
	if err := pb.Unmarshal(body[cacheHeader:]); err != nil {
		return nil, err
	}
	d, err := ParseDelta(pb)
	if err != nil {
		return nil, err
	}
	return FromDelta(d)
}
