package raftlog

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
)

var must = testenv.Must

func logOf(t *testing.T, dir string, n uint64) *Log {
	t.Helper()
	log, err := Open(dir, true)
	must(t, err)
	var entries []*raft.Log
	for i := range n {
		entries = append(entries, &raft.Log{Index: i + 1, Term: 2, Data: make([]byte, 100), AppendedAt: time.Unix(3, 4).UTC()})
	}
	must(t, log.StoreLogs(entries))
	return log
}

func TestDeletedEntriesStayDeletedAfterCrashInDeleteRange(t *testing.T) {
	for name, c := range map[string]struct {
		gone indexRange
		left []uint64
	}{
		"prefix": {indexRange{1, 998}, []uint64{999, 1000}},
		"suffix": {indexRange{3, 1000}, []uint64{1, 2}},
		"middle": {indexRange{2, 999}, []uint64{1, 1000}},
		"all":    {indexRange{1, 1000}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			expect := func(want []uint64) {
				t.Helper()
				var got []uint64
				must(t, EachEntry(dir, func(l *raft.Log) error { got = append(got, l.Index); return nil }))
				if !slices.Equal(got, want) {
					t.Fatalf("entries %v, want %v", got, want)
				}
			}
			log := logOf(t, dir, 1000)
			must(t, log.markDeleted(c.gone))
			must(t, log.Close())
			expect(c.left)

			log, err := Open(dir, false)
			must(t, err)
			if err := log.GetLog(c.gone.To, new(raft.Log)); !errors.Is(err, raft.ErrLogNotFound) {
				t.Fatalf("reading a deleted entry: %v", err)
			}
			// An entry that reuses a deleted index must survive, and the other deleted entries must
			// not reappear.
			must(t, log.StoreLog(&raft.Log{Index: c.gone.From, Term: 3}))
			must(t, log.Close())
			expect(slices.Sorted(slices.Values(append(c.left, c.gone.From))))
		})
	}
}

func TestMissingLogEntryIsReportedAsCorruption(t *testing.T) {
	dir := t.TempDir()
	log := logOf(t, dir, 1000)
	must(t, log.db.DeleteRange(1, 1))
	if err := log.GetLog(1, new(raft.Log)); !errors.As(err, new(*format.CorruptError)) || errors.Is(err, raft.ErrLogNotFound) {
		t.Errorf("while running: %v", err)
	}
	must(t, log.Close())
	if _, err := Open(dir, false); !errors.As(err, new(*format.CorruptError)) {
		t.Errorf("at the next start: %v", err)
	}
}

func TestGoldenLogFileFormatIsUnchanged(t *testing.T) {
	log := logOf(t, t.TempDir(), 2)
	log.NoteCommitted(2)
	must(t, log.SetUint64([]byte("CurrentTerm"), 2))
	must(t, log.DeleteRange(1, 1))
	must(t, log.Close())
	g, names := testenv.OpenGolden(t, "log"), []string{"entry", "head"}
	must(t, format.ReadPages(log.path, func(_ string, key, value []byte) error {
		g.Check(names[0], slices.Concat(key, value))
		names = names[1:]
		return nil
	}))
}

func TestStagedNumberIsStoredOnlyWithTheNextWrite(t *testing.T) {
	dir, key := t.TempDir(), []byte("CurrentTerm")
	log := logOf(t, dir, 1)
	reopened := func() uint64 {
		must(t, log.Close())
		var err error
		log, err = Open(dir, false)
		must(t, err)
		term, _ := log.GetUint64(key)
		return term
	}
	defer func() { log.Close() }()
	must(t, log.StageUint64(key, 7))
	if term := reopened(); term != 0 {
		t.Errorf("without a write, the term is %d", term)
	}
	must(t, log.StageUint64(key, 8))
	must(t, log.Set([]byte("LastVoteCand"), []byte("n2")))
	if term := reopened(); term != 8 {
		t.Errorf("after a vote, the term is %d", term)
	}
	must(t, log.StageUint64(key, 9))
	must(t, log.StoreLogs(nil))
	if term := reopened(); term != 9 {
		t.Errorf("after an append, the term is %d", term)
	}
}

func TestCompactionDoesNotStoreHalfAVote(t *testing.T) {
	key := []byte("LastVoteTerm")
	log := logOf(t, t.TempDir(), 2*compactEntries)
	defer log.Close()
	must(t, log.StageUint64(key, 7))
	must(t, log.DeleteRange(1, compactEntries+10))
	if term, _ := log.GetUint64(key); term != 0 {
		t.Errorf("term %d is stored without its candidate", term)
	}
	must(t, log.Set([]byte("LastVoteCand"), []byte("n2")))
	if term, _ := log.GetUint64(key); term != 7 {
		t.Errorf("the vote is stored with term %d", term)
	}
}
