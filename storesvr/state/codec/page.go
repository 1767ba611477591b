package codec

import (
	"reflect"

	"github.com/seqsvr/seqsvr/internal/pack"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// An encoded KeyedRecord starts with a byte of these flags.
const (
	keyedFingerprint = 0x01
	keyedGaps        = 0x02
	// keyedReserved means that the encoding includes the record's Bound and Epoch fields.
	keyedReserved = 0x04
	keyedBytesMin = 4
)

// EncodeRecords appends the encoding of a page of exported records to dst.
func EncodeRecords(dst []byte, records []state.KeyedRecord) []byte {
	return encode(dst, reflect.ValueOf(records))
}

// DecodeRecords reads what EncodeRecords wrote; its error is a *pack.Error.
func DecodeRecords(b []byte) (records []state.KeyedRecord, err error) {
	err = decode("records", b, &records)
	return records, err
}

func putKeyedRecords(dst []byte, records []state.KeyedRecord) []byte {
	dst = pack.Len(dst, len(records))
	for i := range records {
		dst = putKeyedHead(dst, &records[i])
		if gaps := records[i].Gaps; len(gaps) > 0 {
			dst = putGaps(dst, gaps)
		}
	}
	return dst
}

func (r reader) keyedRecords() []state.KeyedRecord {
	n := r.Count("records", keyedBytesMin)
	if n == 0 {
		return nil
	}
	out := make([]state.KeyedRecord, n)
	for i := range out {
		if r.keyedHead(&out[i]) {
			out[i].Gaps = r.gaps()
		}
		if r.Bad() {
			return nil
		}
	}
	return out
}

func putKeyedHead(dst []byte, kr *state.KeyedRecord) []byte {
	flags := byte(0)
	if kr.Key.Lo != 0 {
		flags |= keyedFingerprint
	}
	if len(kr.Gaps) > 0 {
		flags |= keyedGaps
	}
	if kr.Bound != kr.Floor || kr.Epoch != 0 {
		flags |= keyedReserved
	}
	dst = pack.Uvarint(putKey(append(dst, flags), kr.Key), kr.Floor)
	if flags&keyedReserved != 0 {
		dst = pack.Uvarint(pack.Uvarint(dst, kr.Bound-kr.Floor), kr.Epoch)
	}
	return dst
}

func (r reader) keyedHead(kr *state.KeyedRecord) (hasGaps bool) {
	flags := r.Byte("flags")
	if flags&^(keyedFingerprint|keyedGaps|keyedReserved) != 0 {
		r.Fail("unknown flags %#x", flags)
	}
	kr.Key, kr.Floor = r.key(flags&keyedFingerprint != 0), r.seq("floor")
	kr.Bound = kr.Floor
	if flags&keyedReserved != 0 {
		kr.Bound += terms.Seq(r.Limited("bound", uint64(terms.MaxSeq-kr.Floor)))
		kr.Epoch = r.epoch()
	}
	return flags&keyedGaps != 0
}

// Digest returns a checksum of the records. It adds up per-record hashes, so the digests of several
// pages can be added too. It ignores the epoch stored in each gap, because epochs differ between
// Sets.
func Digest(records []state.KeyedRecord) (sum uint64) {
	var buf []byte
	for i := range records {
		buf = putKeyedHead(buf[:0], &records[i])
		for _, g := range records[i].Gaps {
			buf = pack.Uvarint(pack.Uvarint(buf, g.From), g.To)
			buf = pack.Bool(append(buf, byte(g.Cause)), g.Merged)
		}
		sum += hash(buf)
	}
	return sum
}

// hash is FNV-1a with a final bit mix, so that sums of hashes are unlikely to cancel out.
func hash(b []byte) uint64 {
	const offset, prime = 14695981039346656037, 1099511628211
	h := uint64(offset)
	for _, c := range b {
		h = (h ^ uint64(c)) * prime
	}
	h ^= h >> 33
	h *= 0xff51afd7ed558ccd
	h ^= h >> 33
	h *= 0xc4ceb9fe1a85ec53
	return h ^ h>>33
}
