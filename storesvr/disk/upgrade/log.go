package upgrade

import (
	"errors"

	"github.com/hashicorp/raft"

	"github.com/seqsvr/seqsvr/storesvr/disk/raftlog"
)

const logBatchBytes = 8 << 20

type logWriter struct {
	*raftlog.Log
	batch []*raft.Log
	bytes int
}

// writeLog creates a Raft log in dir, calls the fill function to write its entries, and verifies
// the log by reading it back.
func writeLog(dir string, fill func(*logWriter) error) error {
	log, err := raftlog.Open(dir, true)
	if err != nil {
		return err
	}
	w := &logWriter{Log: log}
	if err = fill(w); err == nil {
		err = w.flush()
	}
	if err := errors.Join(err, log.Close()); err != nil {
		return err
	}
	return raftlog.EachEntry(dir, nil)
}

func (w *logWriter) add(l *raft.Log) error {
	w.batch = append(w.batch, l)
	if w.bytes += len(l.Data); w.bytes < logBatchBytes {
		return nil
	}
	return w.flush()
}

func (w *logWriter) flush() error {
	batch := w.batch
	w.batch, w.bytes = nil, 0
	return w.StoreLogs(batch)
}
