package wal

import (
	"encoding/binary"
	"hash/crc32"

	"github.com/seqsvr/seqsvr/storesvr/disk/format"
)

const (
	// sectorBytes is the most that a disk is assumed to write atomically.
	sectorBytes = 512
	// headerBytes is the size of the encoded header.
	headerBytes = 8 + 8 + 8 + 4
	// payloadBytes is what remains of a sector between its header and its checksum.
	payloadBytes = sectorBytes - headerBytes - format.SumBytes

	// A record fills whole pages, so that a write never touches the page of an earlier record, and the
	// kernel need not read a page before it writes to it.
	pageBytes   = 4096
	pageSectors = pageBytes / sectorBytes

	fileBytes   = 4 << 20
	fileSectors = fileBytes / sectorBytes
)

// header begins each sector.
type header struct {
	// file is the random ID of the file.
	file uint64
	// position counts the sectors of all laps. The sector lies at position modulo fileSectors. The
	// first lap consists of the empty sectors of a new file.
	position uint64
	// start is the position of the record's first sector, and length is the record's size in bytes.
	start  uint64
	length uint32
}

// sectorsFor returns how many sectors a record of the given size occupies.
func sectorsFor(length int) uint64 {
	const pagePayload = pageSectors * payloadBytes
	pages := max(1, (length+pagePayload-1)/pagePayload)
	return uint64(pages) * pageSectors
}

// offsetOf returns where the sector with the given position lies in the file.
func offsetOf(position uint64) int { return int(position%fileSectors) * sectorBytes }

// appendSector appends a sector with a payload of at most payloadBytes.
func appendSector(dst []byte, h header, payload []byte) []byte {
	begin := len(dst)
	dst = binary.LittleEndian.AppendUint64(dst, h.file)
	dst = binary.LittleEndian.AppendUint64(dst, h.position)
	dst = binary.LittleEndian.AppendUint64(dst, h.start)
	dst = binary.LittleEndian.AppendUint32(dst, h.length)
	dst = append(dst, payload...)
	dst = append(dst, make([]byte, payloadBytes-len(payload))...)
	return binary.LittleEndian.AppendUint32(dst, crc32.Checksum(dst[begin:], format.Castagnoli))
}

// sector is a verified sector. Its payload includes the padding.
type sector struct {
	header
	payload []byte
}

// decodeSector returns false if the checksum does not match.
func decodeSector(b []byte) (sector, bool) {
	body, sum := b[:sectorBytes-format.SumBytes], b[sectorBytes-format.SumBytes:]
	h := header{
		file:     binary.LittleEndian.Uint64(body),
		position: binary.LittleEndian.Uint64(body[8:]),
		start:    binary.LittleEndian.Uint64(body[16:]),
		length:   binary.LittleEndian.Uint32(body[24:]),
	}
	return sector{h, body[headerBytes:]}, crc32.Checksum(body, format.Castagnoli) == binary.LittleEndian.Uint32(sum)
}
