package arena

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"hash/crc64"
	"sync/atomic"

	"github.com/seqsvr/seqsvr/allocsvr/arena/region"
	"github.com/seqsvr/seqsvr/internal/pack"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// FormatVersion is the version of the file format. A file of another format is never read: the node
// starts empty, and the file's keys get declared gaps.
const FormatVersion = 3

// Heritage returns a compatibility string made of the arguments and the file format version. A new
// process can reuse an arena only if it computes the same string as the process that wrote it.
func Heritage(path, cluster, node string) string {
	path = cmp.Or(path, region.DefaultPath(cluster, node, "arena"))
	return fmt.Sprintf("format %d of %s in %s at %s", FormatVersion, node, cluster, path)
}

const magic uint64 = 0x314152455145_53 // the ASCII string "SEQERA1", little-endian

// These are the word offsets of the header's fields. Each mutable field is a single word with its
// own checksum, so a crash cannot leave it half written. The body changes only when the arena is
// reset.
const (
	wordMagic       = 0
	wordVersion     = 1 // header size in the high 32 bits, format version in the low 32
	wordCRC         = 2 // checksum of the version word and the header's body
	wordIncarnation = 3
	wordExtents     = 4 // number of extents (units of growth) in the file
	wordBatchSent   = 5
	wordBatchAcked  = 6
	wordHeartbeat   = 7
	wordBody        = 8

	fixedBytes = wordBody * 8
)

// unhashedFlag is the header bit that stores terms.Space.Unhashed. It shares a field with the
// space's kind.
const unhashedFlag = 1 << 8

var crcTable = crc64.MakeTable(crc64.ECMA)

// body holds the header fields that change only when the arena is reset.
type body struct {
	cluster, node, bootID  string
	clusterID, bootstrapID string
	session                terms.SessionID
	sections               uint32
	spaces                 []terms.Space
	pass                   string
	// originMS is the origin of the steady time by which the records are dated, or 0 for the wall clock.
	originMS int64
}

func (b body) encode() []byte {
	d := pack.Texts(nil, b.cluster, b.node, b.bootID, b.clusterID, b.bootstrapID)
	d = pack.Uvarint(d, b.session)
	d = pack.Uvarint(d, b.sections)
	d = pack.Len(d, len(b.spaces))
	for _, s := range b.spaces {
		d = pack.Uvarint(d, s.ID)
		d = pack.Texts(d, s.Name)
		kind := uint64(s.Kind)
		if s.Unhashed {
			kind |= unhashedFlag
		}
		d = pack.Uvarint(d, kind)
		d = pack.Uvarint(d, s.MaxUID)
	}
	d = pack.Texts(d, b.pass)
	if b.originMS != 0 {
		d = pack.Uvarint(d, uint64(b.originMS))
	}
	return d
}

func decodeBody(p []byte) (b body, err error) {
	r := pack.NewReader("body", p)
	b.cluster, b.node, b.bootID = r.Text("cluster"), r.Text("node"), r.Text("boot id")
	b.clusterID, b.bootstrapID = r.Text("cluster ID"), r.Text("bootstrap ID")
	b.session = terms.SessionID(r.Uvarint("session"))
	b.sections = r.Uint32("sections")
	b.spaces = pack.Items(r, r.Count("spaces", 1), func() terms.Space {
		id, name, kind := r.SpaceID(), r.Text("name"), r.Uvarint("kind")
		return terms.Space{ID: id, Name: name, Kind: terms.Kind(kind), MaxUID: r.Uvarint("largest uid"), Unhashed: kind&unhashedFlag != 0}
	})
	b.pass = r.Text("pass")
	if r.Offset() < len(p) {
		b.originMS = int64(r.Uvarint("origin"))
	}
	if r.Bad() { // End alone would refuse the zeros that fill the page.
		return b, r.End()
	}
	return b, nil
}

func headerBytesFor(encoded []byte) int64 { return roundUpPage(int64(fixedBytes + len(encoded))) }

// headerText returns the header bytes that the checksum covers. It reads one page at a time,
// because a corrupt header length could exceed the contiguous memory.
func headerText(r region.Region, bytes int64) []byte {
	text := make([]byte, 0, bytes)
	for off := int64(0); off < bytes; off += pageBytes {
		words := r.Words(off, pageBytes)
		if off == 0 {
			text = binary.LittleEndian.AppendUint64(text, words[wordVersion].Load())
			words = words[wordBody:]
		}
		for i := range words {
			text = binary.LittleEndian.AppendUint64(text, words[i].Load())
		}
	}
	return text
}

func headerCRC(text []byte) uint64 { return crc64.Checksum(text, crcTable) }

// writeHeader fills a zeroed header. It writes the magic number last, so that an incomplete header
// is detected.
func writeHeader(r region.Region, bytes int64, encoded []byte, inc terms.Incarnation) {
	words := r.Words(0, bytes)
	words[wordVersion].Store(uint64(bytes)<<32 | FormatVersion)
	padded := make([]byte, (len(encoded)+7)/8*8)
	copy(padded, encoded)
	for i := 0; i < len(padded); i += 8 {
		words[wordBody+i/8].Store(binary.LittleEndian.Uint64(padded[i:]))
	}
	words[wordCRC].Store(headerCRC(headerText(r, bytes)))
	words[wordIncarnation].Store(sealCount(uint32(inc), wordIncarnation))
	words[wordExtents].Store(sealCount(0, wordExtents))
	for _, word := range progressWords {
		words[word].Store(seal(0, false, progressSalt(word)))
	}
	words[wordMagic].Store(magic)
}

type header struct {
	body
	incarnation terms.Incarnation
	extents     uint32
	bytes       int64
}

// frontBytes returns the size of the metadata at the start of the file.
func (h header) frontBytes() int64 { return frontBytesFor(h.bytes, h.sections) }

func frontBytesFor(header int64, sections uint32) int64 {
	return header + tableBytesFor(sections) + intentBytes
}

func tableBytesFor(sections uint32) int64 {
	return roundUpPage(int64(sections) * sectionWords * 8)
}

// readHeader reads and verifies the header, but does not check which node it belongs to.
func readHeader(r region.Region) (h header, err error) {
	bad := func(reason Reason, off, n int64, format string, args ...any) (header, error) {
		return header{}, &UntrustedError{Path: r.Name(), Reason: reason, Off: off, Len: n, Detail: fmt.Sprintf(format, args...)}
	}
	size := r.Size()
	if size < pageBytes || size%pageBytes != 0 {
		return bad(ReasonSize, 0, 0, "%d bytes is not a whole number of pages", size)
	}
	words := r.Words(0, pageBytes)
	switch m := words[wordMagic].Load(); m {
	case magic:
	case 0:
		return bad(ReasonTorn, 0, 8, "the header was never finished")
	default:
		return bad(ReasonMagic, 0, 8, "magic %#x", m)
	}
	v := words[wordVersion].Load()
	if format := uint32(v); format != FormatVersion {
		reason := ReasonOldFormat
		if format > FormatVersion {
			reason = ReasonNewFormat
		}
		return bad(reason, 8, 4, "format %d, this binary has %d", format, FormatVersion)
	}
	h.bytes = int64(v >> 32)
	if h.bytes < pageBytes || h.bytes%pageBytes != 0 || h.bytes > size {
		return bad(ReasonHeader, 12, 4, "header of %d bytes in a file of %d", h.bytes, size)
	}
	text := headerText(r, h.bytes)
	if got, want := words[wordCRC].Load(), headerCRC(text); got != want {
		return bad(ReasonHeader, 0, h.bytes, "checksum %#x, computed %#x", got, want)
	}
	if h.body, err = decodeBody(text[8:]); err != nil {
		return bad(ReasonHeader, fixedBytes, h.bytes-fixedBytes, "%v", err)
	}
	inc, ok := unsealCount(words[wordIncarnation].Load(), wordIncarnation)
	if !ok {
		return bad(ReasonHeader, wordIncarnation*8, 8, "incarnation does not match its checksum")
	}
	h.incarnation = terms.Incarnation(inc)
	if h.extents, ok = unsealCount(words[wordExtents].Load(), wordExtents); !ok {
		return bad(ReasonHeader, wordExtents*8, 8, "extent count does not match its checksum")
	}
	if word, err := checkProgress(words); err != nil {
		return bad(ReasonHeader, int64(word)*8, 8, "%v", err)
	}
	// The file may be one extent larger than the header states, if the process died just after
	// growing it.
	want := h.frontBytes() + int64(h.extents)*extentBytes
	if size != want && size != want+extentBytes {
		return bad(ReasonSize, 0, 0, "%d bytes, the header says %d", size, want)
	}
	return h, nil
}

func checkProgress(words []atomic.Uint64) (word int, err error) {
	for _, word := range progressWords {
		if _, flag, ok := unseal(words[word].Load(), progressSalt(word)); !ok || flag {
			return word, fmt.Errorf("word %d of the session's progress does not match its checksum", word)
		}
	}
	return 0, nil
}
