package upgrade

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"path/filepath"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"github.com/seqsvr/seqsvr/storesvr/disk/format"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

// convertFormat1 rewrites the log, the state file and the snapshot, because format 1 encodes
// commands, records and the meta state differently.
func convertFormat1(src, dst string, build BuildState) error {
	if err := writeLog(dst, func(w *logWriter) error { return copyLog1(filepath.Join(src, format.RaftFile), w) }); err != nil {
		return err
	}
	if err := convertState1(filepath.Join(src, format.StateFile), dst, build); err != nil {
		return err
	}
	return convertSnapshot1(src, dst)
}

// BootstrapID derives a bootstrap ID for a Set converted from store format 1, which had no such
// IDs. All replicas must derive the same ID.
func BootstrapID(clusterID, set string) string {
	if clusterID == "" {
		return ""
	}
	return clusterID + "/" + set
}

func readOnly() *bbolt.Options {
	return &bbolt.Options{ReadOnly: true, Timeout: format.BoltLockTimeout}
}

// copyLog1 reads a plain raft-boltdb file, whose entries have a checksum at the end of their Extensions.
func copyLog1(path string, w *logWriter) error {
	var indexes []uint64
	err := format.ReadPages(path, func(bucket string, key, value []byte) error {
		switch {
		case bucket == "conf":
			return w.Set(key, value)
		case bucket != "logs" || len(key) != 8:
			return &format.CorruptError{Path: path, What: fmt.Sprintf("an entry of %q", bucket)}
		}
		indexes = append(indexes, binary.BigEndian.Uint64(key))
		return nil
	})
	if err != nil {
		return err
	}
	return format.Guard(path, "a log entry cannot be read", func() error {
		db, err := raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: readOnly()})
		if err != nil {
			return format.BoltError(path, "open", err)
		}
		defer db.Close()
		for _, index := range indexes {
			l, err := readEntry1(db, index)
			if err != nil {
				return corrupt(path, fmt.Sprintf("log entry %d", index), err)
			}
			if err := w.add(l); err != nil {
				return err
			}
		}
		return nil
	})
}

func readEntry1(db raft.LogStore, index uint64) (*raft.Log, error) {
	l := new(raft.Log)
	if err := db.GetLog(index, l); err != nil {
		return nil, err
	}
	le := binary.LittleEndian
	fixed := append(le.AppendUint64(le.AppendUint64(nil, l.Index), l.Term), byte(l.Type))
	sum := crc32.Update(crc32.Checksum(fixed, format.Castagnoli), format.Castagnoli, l.Data)
	if l.Index != index || len(l.Extensions) != format.SumBytes || le.Uint32(l.Extensions) != sum {
		return nil, format.ErrChecksum
	}
	l.Extensions = nil
	if l.Type == raft.LogCommand {
		c, err := decodeCommand1(l.Data)
		if err != nil {
			return nil, err
		}
		l.Data = codec.EncodeCommand(nil, c)
	}
	return l, nil
}
