package disk

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"

	"go.etcd.io/bbolt"
	berrors "go.etcd.io/bbolt/errors"

	"github.com/seqsvr/seqsvr/storesvr/disk/format"
)

// The journal holds the changes that are not merged into the blocks yet, as the chunks of a series of
// runs, oldest first. A run ends where the keys stop ascending. The chunks are numbered. The meta
// bucket holds their count and a checksum, so that a lost journal is not mistaken for an empty one.
var bucketJournal, keyJournal = []byte("journal"), []byte("journal")

// formatWithoutJournal is the previous version of the state file format. The store opens such a
// file as it is, and upgrades it with the first checkpoint.
const formatWithoutJournal = 4

var errJournal = errors.New("incomplete or damaged")

type journalSum struct{ chunks, crc uint32 }

func (s *journalSum) add(chunk []byte) {
	s.chunks, s.crc = s.chunks+1, crc32.Update(s.crc, format.Castagnoli, chunk)
}

func (s *journalSum) encode() []byte {
	return binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint32(nil, s.chunks), s.crc)
}

// append adds runs to the journal that has this checksum, and updates the checksum.
func (s *journalSum) append(tx *bbolt.Tx, runs ...*run) error {
	for _, r := range runs {
		if r.count == 0 {
			continue
		}
		bucket, err := tx.CreateBucketIfNotExists(bucketJournal)
		if err != nil {
			return err
		}
		bucket.FillPercent = 1
		for _, chunk := range r.chunks {
			s.add(chunk)
			if err := bucket.Put(binary.BigEndian.AppendUint32(nil, s.chunks), chunk); err != nil {
				return err
			}
		}
	}
	return putMeta(tx, keyJournal, s.encode())
}

// replace makes the journal hold only the given runs.
func (s *journalSum) replace(tx *bbolt.Tx, runs ...*run) error {
	if err := tx.DeleteBucket(bucketJournal); err != nil && !errors.Is(err, berrors.ErrBucketNotFound) {
		return err
	}
	*s = journalSum{}
	return s.append(tx, runs...)
}

// journal is what a state file's journal holds.
type journal struct {
	sum  journalSum
	runs []*run
	// changes counts the stored changes. The runs have fewer if keys repeat.
	changes int

	// unmerged holds the newest runs, whose chunks are still in the file. The last is being read.
	unmerged []*run
}

// unmergedMax is how many of the journal's runs are merged in one pass.
const unmergedMax = 8

func readJournal(path string, tx *format.Tx) (*journal, error) {
	meta := func(key []byte) []byte { // nil if missing or damaged
		value, _ := format.Unseal(key, tx.Bucket(format.BucketMeta).Get(key))
		return value
	}
	j := &journal{}
	if bytes.Equal(meta(format.KeyFormat), binary.LittleEndian.AppendUint32(nil, formatWithoutJournal)) {
		return j, nil
	}
	var err error
	if bucket := tx.Bucket(bucketJournal); bucket != nil {
		err = bucket.ForEach(j.readChunk)
	}
	if err == nil && !bytes.Equal(meta(keyJournal), j.sum.encode()) {
		err = errJournal
	}
	if err != nil {
		return nil, &format.CorruptError{Path: path, What: "flush journal", Err: err}
	}
	j.merge()
	return j, nil
}

// readChunk validates a chunk and adds it to the run that is being read.
func (j *journal) readChunk(number, chunk []byte) error {
	j.sum.add(chunk)
	if !bytes.Equal(number, binary.BigEndian.AppendUint32(nil, j.sum.chunks)) {
		return errJournal // the next checkpoint could overwrite this chunk
	}
	for rest := chunk; len(rest) > 0; {
		isFirst := len(rest) == len(chunk)
		var c encodedChange
		c, rest = cutChange(rest)
		if c == nil {
			return errJournal
		}
		if _, err := c.decode(); err != nil {
			return err
		}
		if len(j.unmerged) == 0 || c.key().Compare(j.reading().last) <= 0 {
			if !isFirst {
				return errJournal
			}
			j.beginRun()
		}
		r := j.reading()
		if isFirst {
			r.chunks, r.firsts = append(r.chunks, chunk), append(r.firsts, c.key())
		}
		r.last = c.key()
		r.count++
		j.changes++
	}
	return nil
}

func (j *journal) reading() *run { return j.unmerged[len(j.unmerged)-1] }

func (j *journal) beginRun() {
	if len(j.unmerged) == unmergedMax {
		j.merge()
	}
	j.unmerged = append(j.unmerged, &run{})
}

// merge copies the unmerged runs out of the file.
func (j *journal) merge() {
	if len(j.unmerged) > 0 {
		j.runs, j.unmerged = withRun(j.runs, interleave(j.unmerged)), nil
	}
}
