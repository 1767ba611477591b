package disk

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"

	"go.etcd.io/bbolt"
	berrors "go.etcd.io/bbolt/errors"

	"github.com/seqsvr/seqsvr/storesvr/disk/files"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

// The journal lets a flush that spans several transactions resume after a crash. It holds absolute
// values, so applying a change twice is harmless. Each change is encoded as
//
//	key (18 bytes) · kind of change · 1 if the gaps change · length (uvarint) · record and gaps
//
// Changes are stored in numbered chunks. The meta bucket holds the chunk count and a checksum, so
// that a lost journal is not mistaken for an empty one.
var bucketJournal, keyJournal = []byte("journal"), []byte("journal")

// formatWithoutJournal is the previous version of the state file format. The store opens such a
// file as it is, and upgrades it during the first flush.
const formatWithoutJournal = 4

var errJournal = errors.New("incomplete or damaged")

type journalSum struct{ chunks, crc uint32 }

func (s *journalSum) add(chunk []byte) {
	s.chunks, s.crc = s.chunks+1, crc32.Update(s.crc, files.Castagnoli, chunk)
}

func (s *journalSum) encode() []byte {
	return binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint32(nil, s.chunks), s.crc)
}

// writeJournal replaces the journal with the iterator's remaining changes, which exhausts the
// iterator.
func writeJournal(tx *bbolt.Tx, next *changes) error {
	if err := tx.DeleteBucket(bucketJournal); err != nil && !errors.Is(err, berrors.ErrBucketNotFound) {
		return err
	}
	var sum journalSum
	for next.remaining() > 0 {
		bucket, err := tx.CreateBucketIfNotExists(bucketJournal)
		if err != nil {
			return err
		}
		bucket.FillPercent = 1
		chunk := make([]byte, 0, blockBytes+64)
		for c, more := next.peek(); more && len(chunk) < blockBytes; c, more = next.peek() {
			chunk = appendChange(chunk, &c)
			next.pop(c.key)
		}
		sum.add(chunk)
		if err := bucket.Put(binary.BigEndian.AppendUint32(nil, sum.chunks), chunk); err != nil {
			return err
		}
	}
	return putMeta(tx, keyJournal, sum.encode())
}

func appendChange(dst []byte, c *keyedChange) []byte {
	var gaps []state.Gap
	var gapsChange byte
	if c.gaps != nil {
		gaps, gapsChange = *c.gaps, 1
	}
	value := codec.EncodeRecord(make([]byte, 0, 64), c.record, gaps)
	dst = append(files.AppendKey(dst, c.key), byte(c.kind), gapsChange)
	return append(binary.AppendUvarint(dst, uint64(len(value))), value...)
}

// readJournal returns the changes that an interrupted flush has yet to merge, if any.
func readJournal(path string, tx *files.Tx) ([]*generation, error) {
	meta := func(key []byte) []byte { // nil if missing or damaged
		value, _ := files.Unseal(key, tx.Bucket(files.BucketMeta).Get(key))
		return value
	}
	if bytes.Equal(meta(files.KeyFormat), binary.LittleEndian.AppendUint32(nil, formatWithoutJournal)) {
		return nil, nil
	}
	g := newGeneration()
	g.head = &head{encoded: bytes.Clone(meta(files.KeyState))}
	var sum journalSum
	var err error
	if bucket := tx.Bucket(bucketJournal); bucket != nil {
		err = bucket.ForEach(func(_, chunk []byte) error {
			sum.add(chunk)
			return readChanges(g, chunk)
		})
	}
	if err == nil && !bytes.Equal(meta(keyJournal), sum.encode()) {
		err = errJournal
	}
	if err != nil {
		return nil, &files.CorruptError{Path: path, What: "flush journal", Err: err}
	}
	if sum.chunks == 0 {
		return nil, nil
	}
	return []*generation{g}, nil
}

func readChanges(g *generation, chunk []byte) error {
	const fixed = files.KeyBytes + 2
	for len(chunk) > 0 {
		n, w := binary.Uvarint(chunk[min(fixed, len(chunk)):])
		if w <= 0 || n > uint64(len(chunk)-fixed-w) {
			return errJournal
		}
		key, keyErr := files.DecodeKey(chunk[:files.KeyBytes])
		record, gaps, err := codec.DecodeRecord(chunk[fixed+w:][:n])
		if err := errors.Join(keyErr, err); err != nil {
			return err
		}
		g.records[key] = recordChange{record, changeKind(chunk[files.KeyBytes])}
		if chunk[files.KeyBytes+1] != 0 {
			g.gaps[key] = gaps
		}
		chunk = chunk[fixed+w:][n:]
	}
	return nil
}
