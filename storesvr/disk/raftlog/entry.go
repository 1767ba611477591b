package raftlog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/seqsvr/seqsvr/storesvr/disk/format"
)

func checksum(l *raft.Log) uint32 {
	fixed := make([]byte, 0, 6*8)
	at := l.AppendedAt
	for _, n := range [...]uint64{l.Index, l.Term, uint64(l.Type), uint64(at.Unix()), uint64(at.Nanosecond()), uint64(len(l.Data))} {
		fixed = binary.LittleEndian.AppendUint64(fixed, n)
	}
	sum := crc32.Checksum(fixed, format.Castagnoli)
	sum = crc32.Update(sum, format.Castagnoli, l.Data)
	return crc32.Update(sum, format.Castagnoli, l.Extensions)
}

// withChecksum returns the entry as it is stored: with its checksum appended to Extensions.
func withChecksum(l raft.Log) (*raft.Log, uint64) {
	sum := checksum(&l)
	l.Extensions = binary.LittleEndian.AppendUint32(slices.Clip(l.Extensions), sum)
	return &l, uint64(sum)
}

// errMissing reports a lost entry. Raft would mistake raft.ErrLogNotFound for normal compaction.
var errMissing = errors.New("it is missing")

// readFrom verifies an entry and returns its checksum. It reads raft.db unless it is given the
// undrained entry.
func readFrom(undrained *raft.Log, db *raftboltdb.BoltStore, path string, index uint64, l *raft.Log) (uint64, error) {
	if undrained == nil {
		return readEntry(db, path, index, l)
	}
	*l = *undrained
	return stripChecksum(walPath(path), index, l)
}

func readEntry(db *raftboltdb.BoltStore, path string, index uint64, l *raft.Log) (uint64, error) {
	*l = raft.Log{}
	err := format.Guard(path, "a log entry cannot be read", func() error {
		switch err := db.GetLog(index, l); {
		case errors.Is(err, raft.ErrLogNotFound):
			return corruptLog(path, index, errMissing)
		case err != nil:
			return corruptLog(path, index, err)
		}
		return nil
	})
	if err != nil {
		return 0, err
	}
	return stripChecksum(path, index, l)
}

// stripChecksum reverses withChecksum, and verifies the entry.
func stripChecksum(path string, index uint64, l *raft.Log) (uint64, error) {
	n := len(l.Extensions) - format.SumBytes
	if n < 0 {
		return 0, corruptLog(path, index, format.ErrChecksum)
	}
	stored := binary.LittleEndian.Uint32(l.Extensions[n:])
	l.Extensions = append([]byte(nil), l.Extensions[:n]...)
	if l.Index != index || stored != checksum(l) {
		return 0, corruptLog(path, index, format.ErrChecksum)
	}
	return uint64(stored), nil
}

func corruptLog(path string, index uint64, err error) error {
	what := fmt.Sprintf("log entry %d", index)
	if index == headIndex {
		what = "its head"
	}
	return &format.CorruptError{Path: path, What: what, Err: err}
}
