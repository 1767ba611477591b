package raftlog

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/seqsvr/seqsvr/storesvr/disk/format"
	"github.com/seqsvr/seqsvr/storesvr/disk/wal"
)

// errNoHead reports a log file that was created but never written, as after a crash.
var errNoHead = errors.New("it has no head")

// walPath returns the path of the raft.wal that belongs to a raft.db.
func walPath(dbPath string) string { return filepath.Join(filepath.Dir(dbPath), format.WALFile) }

// EachEntry verifies and visits the entries of a stopped node's log in order. It accepts damage in the parts of
// raft.wal that hold no entry, so that the data of a failing disk can be saved.
func EachEntry(dir string, f func(*raft.Log) error) error {
	c := newContents()
	c.readWAL = wal.Salvage
	return c.read(filepath.Join(dir, format.RaftFile), f)
}

// ReadLog reads and verifies a whole raft.db and the raft.wal beside it, which no process may have
// open for writing. It passes every entry to the callback, if there is one, and returns the entries'
// checksums by index. It returns os.ErrNotExist if raft.db does not exist.
func ReadLog(path string, each func(*raft.Log) error) (head logHead, sums map[uint64]uint64, err error) {
	c := newContents()
	err = c.read(path, each)
	return c.head, c.sums, err
}

// contents describes a log as its two files hold it.
type contents struct {
	// head is that of the last write.
	head logHead
	sums map[uint64]uint64
	// undrained holds the entries that only raft.wal has, with their checksums.
	undrained map[uint64]*raft.Log
	// resume is where raft.wal continues. It is zero if the log does not use that file.
	resume wal.Cursor
	// readWAL is wal.Read or wal.Salvage.
	readWAL func(string, wal.Cursor) ([][]byte, wal.Cursor, error)
}

func newContents() *contents {
	return &contents{sums: map[uint64]uint64{}, undrained: map[uint64]*raft.Log{}, readWAL: wal.Read}
}

func (c *contents) read(path string, each func(*raft.Log) error) error {
	indexes, err := storedIndexes(path)
	if err != nil {
		return err
	}
	// The database's lock also keeps a node from writing raft.wal meanwhile.
	db, err := openStore(path, true)
	if err != nil {
		return err
	}
	defer db.Close()
	var stored raft.Log
	if _, err := readEntry(db, path, headIndex, &stored); err != nil {
		return err
	}
	if c.head, err = decodeHead(path, &stored); err != nil {
		return err
	}
	if err := c.replay(walPath(path)); err != nil {
		return err
	}

	// Only the last head's deletion can be unfinished; see eraseDeleted.
	indexes = slices.DeleteFunc(indexes, func(index uint64) bool {
		return index == headIndex || c.head.Deleted.has(index) || c.undrained[index] != nil
	})
	indexes = slices.AppendSeq(indexes, maps.Keys(c.undrained))
	slices.Sort(indexes)
	return c.verifyEntries(db, path, indexes, each)
}

// replay applies the records of raft.wal that follow the head of raft.db.
func (c *contents) replay(path string) error {
	if c.head.WAL == (wal.Cursor{}) && precedesWAL(filepath.Dir(path)) {
		return nil
	}
	records, resume, err := c.readWAL(path, c.head.WAL)
	if err != nil {
		return err
	}
	c.resume, c.head.WAL = resume, wal.Cursor{}
	for _, record := range records {
		entries, head, err := decodeRecord(record)
		if err != nil {
			return &format.CorruptError{Path: path, What: "a record", Err: err}
		}
		if _, err := stripChecksum(path, headIndex, head); err != nil {
			return err
		}
		if c.head, err = decodeHead(path, head); err != nil {
			return err
		}
		c.head.Deleted.removeFrom(c.undrained)
		for _, l := range entries {
			c.undrained[l.Index] = l
		}
	}
	return nil
}

// precedesWAL reports whether a directory has a format that never uses raft.wal. A file of that name is
// then a stray one, which an older release leaves behind when it recovers the directory from a backup.
func precedesWAL(dir string) bool {
	var identity struct{ Format int }
	b, err := os.ReadFile(filepath.Join(dir, format.IdentityFile))
	return err == nil && json.Unmarshal(b, &identity) == nil && identity.Format < wal.DirectoryFormat
}

// verifyEntries checks that the given entries are intact, and are those that the head summarizes.
func (c *contents) verifyEntries(db *raftboltdb.BoltStore, path string, indexes []uint64, each func(*raft.Log) error) error {
	var found logHead
	for _, index := range indexes {
		var l raft.Log
		sum, err := readFrom(c.undrained[index], db, path, index, &l)
		if err == nil && each != nil {
			err = each(&l)
		}
		if err != nil {
			return err
		}
		c.sums[index] = sum
		found.add(index, sum)
	}
	want := &c.head
	if found.First == want.First && found.Last == want.Last && found.Count == want.Count && found.Sum == want.Sum {
		return nil
	}
	what := fmt.Sprintf("the log does not match its header: found %d entries from %d to %d, "+
		"expected %d from %d to %d with the recorded checksum",
		found.Count, found.First, found.Last, want.Count, want.First, want.Last)
	if c.resume != (wal.Cursor{}) {
		what += ", so this file or " + format.WALFile + " has lost a write"
	}
	return &format.CorruptError{Path: path, What: what}
}

// storedIndexes lists the indexes of the stored entries. It first validates the file's pages, so
// that bbolt never reads a corrupt page.
func storedIndexes(path string) (indexes []uint64, err error) {
	if err := format.CheckBolt(path); err != nil {
		return nil, err
	}
	err = format.ReadPages(path, func(bucket string, key, _ []byte) error {
		if bucket != "logs" || len(key) != 8 {
			return &format.CorruptError{Path: path, What: fmt.Sprintf("unexpected key %x in bucket %q", key, bucket)}
		}
		indexes = append(indexes, binary.BigEndian.Uint64(key))
		return nil
	})
	if err == nil && len(indexes) == 0 {
		err = &format.CorruptError{Path: path, What: "it cannot be used", Err: errNoHead}
	}
	return indexes, err
}
