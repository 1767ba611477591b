package disk

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
	"github.com/seqsvr/seqsvr/storesvr/disk/raftlog"
	"github.com/seqsvr/seqsvr/storesvr/disk/snapshots"
	"github.com/seqsvr/seqsvr/storesvr/disk/wal"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

// Report summarizes the contents of a verified data directory.
type Report struct {
	Identity Identity
	Applied  uint64
	Keys     uint64
	// Checksum covers all keys and metadata. Equal states have equal checksums.
	Checksum          string
	LogFirst, LogLast uint64
}

// Verify checks the pages, checksums, encodings and state invariants in a stopped node's directory.
// It changes nothing.
func Verify(dir string) (Report, error) {
	var rep Report
	id, ok, err := LoadIdentity(dir)
	if err != nil {
		return rep, err
	}
	if !ok {
		return rep, &format.MissingError{Path: filepath.Join(dir, format.IdentityFile), Reason: "there is none", Remedy: "name the directory of a StoreSvr"}
	}
	rep.Identity = id
	err = WithCurrentFormat(dir, "", func(current string) error { return verifyFiles(current, dir, &rep) })
	return rep, err
}

// VerifyState is like Verify, but checks only the state file.
func VerifyState(dir string) (rep Report, err error) {
	path := filepath.Join(dir, format.StateFile)
	err = readOnly(path, func(tx *format.Tx) error { return verifyState(path, tx, &rep) })
	return rep, err
}

// verifyFiles checks the files in dir, which may be a converted copy of the original directory.
func verifyFiles(dir, original string, rep *Report) error {
	statePath := filepath.Join(dir, format.StateFile)
	raftPath := filepath.Join(dir, format.RaftFile)
	for _, path := range []string{statePath, raftPath} {
		if err := format.CheckBolt(path); errors.Is(err, os.ErrNotExist) {
			return &format.MissingError{Path: path, Reason: "the file is missing", Remedy: format.RemedyWipe}
		}
	}
	if err := readOnly(statePath, func(tx *format.Tx) error { return verifyState(statePath, tx, rep) }); err != nil {
		return err
	}
	if err := verifyLog(raftPath, rep); err != nil {
		return err
	}
	if rep.Applied > rep.LogLast && rep.LogLast != 0 {
		// A store that installs a snapshot replaces its state before its log, and finishes that when it starts.
		if snapshot, err := snapshots.NewestIndex(original); err != nil || rep.Applied <= snapshot {
			return err
		}
		what := fmt.Sprintf("its last entry is %d, but %d was applied", rep.LogLast, rep.Applied)
		if rep.Identity.Format == wal.DirectoryFormat {
			what += ", so this file or " + format.WALFile + " has lost a write"
		}
		return &format.CorruptError{Path: raftPath, What: what}
	}
	return nil
}

// readOnly verifies the pages of a state.db that no process has open, and then runs f in a read
// transaction.
func readOnly(path string, f func(*format.Tx) error) error {
	db, err := format.OpenBolt(path, &bbolt.Options{ReadOnly: true, Timeout: format.BoltLockTimeout})
	if err != nil {
		return err
	}
	defer db.Close()
	if err := checkStateFile(path); err != nil {
		return err
	}
	return format.BoltError(path, "read", format.Guard(path, "its pages cannot be read", func() error {
		return db.View(func(tx *bbolt.Tx) error { return f(format.NewTx(tx, nil)) })
	}))
}

func verifyState(path string, tx *format.Tx, rep *Report) error {
	applied, meta, err := readHead(path, tx)
	if err != nil {
		return err
	}
	rep.Applied = applied
	st := &state.State{}
	if meta != nil {
		st.Meta = *meta
	}
	h := sha256.New()
	unflushed, err := readJournal(path, tx)
	if err != nil {
		return err
	}
	m := readView{path: path, tx: tx, runs: unflushed.runs}
	err = m.each(terms.Key{}, func(k terms.Key, rec state.Record, gaps []state.Gap) error {
		if len(st.Meta.Sections) == 0 {
			return &format.CorruptError{Path: path, What: "keys without a bootstrapped state"}
		}
		if err := state.CheckKey(st, k, rec, gaps); err != nil {
			return &format.CorruptError{Path: path, What: "invariant", Err: err}
		}
		h.Write(codec.EncodeRecord(format.AppendKey(nil, k), rec, gaps))
		rep.Keys++
		return nil
	})
	if err != nil {
		return err
	}
	if meta != nil {
		st.Keys = state.NewMapKeys()
		if err := state.Check(st); err != nil {
			return &format.CorruptError{Path: path, What: "invariant", Err: err}
		}
		h.Write(codec.EncodeMeta(nil, meta))
	}
	h.Write(binary.BigEndian.AppendUint64(nil, rep.Keys))
	rep.Checksum = hex.EncodeToString(h.Sum(nil))
	return nil
}

func verifyLog(path string, rep *Report) error {
	head, _, err := raftlog.ReadLog(path, func(l *raft.Log) error {
		if l.Type != raft.LogCommand {
			return nil
		}
		if _, err := codec.DecodeEntry(l.Data); err != nil {
			return undecodable(path, fmt.Sprintf("command of log entry %d", l.Index), err)
		}
		return nil
	})
	rep.LogFirst, rep.LogLast = head.First, head.Last
	return err
}
