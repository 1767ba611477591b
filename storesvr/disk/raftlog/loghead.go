package raftlog

import (
	"encoding/json"
	"maps"
	"math"

	"github.com/hashicorp/raft"

	"github.com/seqsvr/seqsvr/storesvr/disk/wal"
)

// logHead summarizes the contents of the log, so that a lost entry is detected.
type logHead struct {
	// First and Last are the log's index range, Count is the number of entries, and Sum is the sum
	// of their checksums. All are 0 for an empty log.
	First, Last, Count, Sum uint64
	// Committed is the highest index that was known to be committed.
	Committed uint64
	// Stable holds Raft's stable-store values: its term and its vote.
	Stable map[string][]byte
	// Deleted is a range of entries that were removed from the log but may still be in raft.db.
	// They are erased by a separate, later transaction.
	Deleted indexRange `json:",omitzero"`
	// WAL names raft.wal, and the first of its records that raft.db lacks. Only the head in raft.db has
	// it, and only once the log uses that file.
	WAL wal.Cursor `json:",omitzero"`
}

// headIndex is a reserved log index that holds the log's summary record. Storing the summary as a
// log entry lets it share a transaction with the real entries, with no extra fsync.
const headIndex = math.MaxUint64

// indexRange includes both ends. No entry has index 0, so the zero value is empty.
type indexRange struct{ From, To uint64 }

func (r indexRange) has(index uint64) bool { return index != 0 && r.From <= index && index <= r.To }

func (r indexRange) removeFrom(entries map[uint64]*raft.Log) {
	if r != (indexRange{}) {
		maps.DeleteFunc(entries, func(index uint64, _ *raft.Log) bool { return r.has(index) })
	}
}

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

// encode returns the head as it is stored.
func (h *logHead) encode() *raft.Log {
	text, _ := json.Marshal(h) // it cannot fail for these types
	head, _ := withChecksum(raft.Log{Index: headIndex, Type: raft.LogNoop, Data: text})
	return head
}

func decodeHead(path string, l *raft.Log) (h logHead, err error) {
	if err := json.Unmarshal(l.Data, &h); err != nil {
		return h, corruptLog(path, headIndex, err)
	}
	return h, nil
}
