package upgrade

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seqsvr/seqsvr/storesvr/disk/format"
)

// Format 3 differs from the current format only in raft.db, which is a plain bbolt file with the
// buckets "entries" and "head". Each value ends with a checksum that covers the key and the value.

// logSummary3 is the first and last index, the number of entries and the sum of their checksums.
type logSummary3 struct{ First, Last, Count, Sum uint64 }

type logHead3 struct {
	logSummary3
	Committed uint64
	Stable    map[string][]byte
}

func convertFormat3(src, dst string, _ BuildState) error {
	return writeLog(dst, func(w *logWriter) error {
		head, err := readLog3(filepath.Join(src, format.RaftFile), w.add)
		if err != nil {
			return err
		}
		w.NoteCommitted(head.Committed)
		for k, v := range head.Stable {
			if err := w.Set([]byte(k), v); err != nil {
				return err
			}
		}
		return nil
	})
}

func readLog3(path string, each func(*raft.Log) error) (*logHead3, error) {
	var head *logHead3
	var found logSummary3
	err := format.ReadPages(path, func(bucket string, key, sealed []byte) error {
		value, err := format.Unseal(key, sealed)
		if err != nil {
			return corrupt(path, fmt.Sprintf("an entry of %q", bucket), err)
		}
		if bucket == "head" {
			return corrupt(path, "its head", json.Unmarshal(value, &head))
		}
		l, err := decodeEntry3(key, value)
		if err != nil {
			return corrupt(path, "a log entry", err)
		}
		if found.Count == 0 {
			found.First = l.Index
		}
		found.Last = l.Index
		found.Count++
		found.Sum += uint64(binary.LittleEndian.Uint32(sealed[len(value):]))
		return each(l)
	})
	if err == nil && (head == nil || head.logSummary3 != found) {
		err = &format.CorruptError{Path: path, What: "its head is missing or does not match its entries"}
	}
	return head, err
}

// decodeEntry3 decodes a format 3 log entry: term (8 bytes), append time in nanoseconds (8), type
// (1), length of the extensions (4), extensions and data.
func decodeEntry3(key, v []byte) (*raft.Log, error) {
	const fixed = 8 + 8 + 1 + 4
	le := binary.LittleEndian
	if len(key) != 8 || len(v) < fixed || int64(le.Uint32(v[17:])) > int64(len(v)-fixed) {
		return nil, errors.New("it is truncated")
	}
	rest, n := slices.Clone(v[fixed:]), le.Uint32(v[17:])
	l := &raft.Log{Index: binary.BigEndian.Uint64(key), Term: le.Uint64(v), Type: raft.LogType(v[16]), Extensions: rest[:n], Data: rest[n:]}
	if ns := int64(le.Uint64(v[8:])); ns != 0 {
		l.AppendedAt = time.Unix(0, ns)
	}
	return l, nil
}
