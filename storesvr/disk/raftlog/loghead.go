package raftlog

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/seqsvr/seqsvr/storesvr/disk/files"
)

// logHead summarizes the contents of raft.db, so that a lost entry is detected.
type logHead struct {
	// First and Last are the log's index range, Count is the number of entries, and Sum is the sum
	// of their checksums. All are 0 for an empty log.
	First, Last, Count, Sum uint64
	// Committed is the highest index that was known to be committed.
	Committed uint64
	// Stable holds Raft's stable-store values: its term and its vote.
	Stable map[string][]byte
	// Deleted is a range of entries that were removed from the log but may still be in the file.
	// They are erased by a separate, later transaction.
	Deleted indexRange `json:",omitzero"`
}

// headIndex is a reserved log index that holds the log's summary record. Storing the summary as a
// log entry lets it share a transaction with the real entries, with no extra fsync.
const headIndex = math.MaxUint64

// indexRange includes both ends. No entry has index 0, so the zero value is empty.
type indexRange struct{ From, To uint64 }

func (r indexRange) has(index uint64) bool { return index != 0 && r.From <= index && index <= r.To }

func (h *logHead) add(index, sum uint64) {
	if h.Count == 0 || index < h.First {
		h.First = index
	}
	h.Last = max(h.Last, index)
	h.Count++
	h.Sum += sum
}

// remove takes an entry out of the count and the sum. It leaves the index range as it is.
func (h *logHead) remove(sum uint64) {
	h.Count--
	h.Sum -= sum
}

// errNoHead reports a log file that was created but never written, as after a crash.
var errNoHead = errors.New("it has no head")

// ReadLog reads and verifies a whole raft.db, which no process may have open for writing. It passes
// every entry to the callback, if there is one, and returns the entries' checksums by index. It
// returns os.ErrNotExist if the file does not exist.
func ReadLog(path string, each func(*raft.Log) error) (head logHead, sums map[uint64]uint64, err error) {
	sums = map[uint64]uint64{}
	indexes, err := storedIndexes(path)
	if err != nil {
		return head, sums, err
	}
	db, err := openStore(path, true)
	if err != nil {
		return head, sums, err
	}
	defer db.Close()
	var stored raft.Log
	if _, err := readEntry(db, path, headIndex, &stored); err != nil {
		return head, sums, err
	}
	if err := json.Unmarshal(stored.Data, &head); err != nil {
		return head, sums, corruptLog(path, headIndex, err)
	}
	var found logHead
	for _, index := range indexes {
		if index == headIndex || head.Deleted.has(index) {
			continue
		}
		var l raft.Log
		if sums[index], err = readEntry(db, path, index, &l); err == nil && each != nil {
			err = each(&l)
		}
		if err != nil {
			return head, sums, err
		}
		found.add(index, sums[index])
	}
	if found.First != head.First || found.Last != head.Last || found.Count != head.Count || found.Sum != head.Sum {
		return head, sums, &files.CorruptError{Path: path, What: fmt.Sprintf("the log does not match its header: found %d entries from %d to %d, expected %d from %d to %d with the recorded checksum",
			found.Count, found.First, found.Last, head.Count, head.First, head.Last)}
	}
	return head, sums, nil
}

// storedIndexes lists the indexes of the stored entries. It first validates the file's pages, so
// that bbolt never reads a corrupt page.
func storedIndexes(path string) (indexes []uint64, err error) {
	if err := files.CheckBolt(path); err != nil {
		return nil, err
	}
	err = files.ReadPages(path, func(bucket string, key, _ []byte) error {
		if bucket != "logs" || len(key) != 8 {
			return &files.CorruptError{Path: path, What: fmt.Sprintf("unexpected key %x in bucket %q", key, bucket)}
		}
		indexes = append(indexes, binary.BigEndian.Uint64(key))
		return nil
	})
	if err == nil && len(indexes) == 0 {
		err = &files.CorruptError{Path: path, What: "it cannot be used", Err: errNoHead}
	}
	return indexes, err
}

// EachEntry verifies and visits the entries of a stopped node's log in order.
func EachEntry(dir string, f func(*raft.Log) error) error {
	_, _, err := ReadLog(filepath.Join(dir, files.RaftFile), f)
	return err
}
