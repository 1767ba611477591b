package disk

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
	"github.com/seqsvr/seqsvr/storesvr/disk/raftlog"
)

func openLog(t *testing.T, dir string) *raftlog.Log {
	t.Helper()
	log, err := raftlog.Open(dir, true)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { log.Close() })
	return log
}

func storeEntries(t *testing.T, log *raftlog.Log, from, to uint64) {
	t.Helper()
	var logs []*raft.Log
	for i := from; i <= to; i++ {
		logs = append(logs, &raft.Log{Index: i, Term: 1, Data: []byte("x")})
	}
	if err := log.StoreLogs(logs); err != nil {
		t.Fatal(err)
	}
}

func TestLogRefusesToTruncateCommittedEntries(t *testing.T) {
	dir := t.TempDir()
	log := openLog(t, dir)
	storeEntries(t, log, 1, 10)
	log.NoteCommitted(8)
	log.NoteCommitted(7) // a lower commit index is ignored
	storeEntries(t, log, 11, 12)
	log.NoteCommitted(11) // this commit index is never saved, because no write follows
	log.Close()
	log = openLog(t, dir)
	if got := log.Committed(); got != 8 {
		t.Fatalf("committed up to %d", got)
	}
	var ce *format.CommittedError
	if err := log.DeleteRange(8, 12); !errors.As(err, &ce) || ce.From != 8 || ce.Committed != 8 {
		t.Fatalf("a committed entry was cut off: %v", err)
	}
	for _, c := range []struct{ from, to, first, last uint64 }{
		{9, 12, 1, 8},
		{0, 5, 6, 8},
		{6, 8, 0, 0}, // deletes the whole log, as installing a snapshot does
	} {
		if err := log.DeleteRange(c.from, c.to); err != nil {
			t.Fatalf("%+v: %v", c, err)
		}
		first, _ := log.FirstIndex()
		last, _ := log.LastIndex()
		if first != c.first || last != c.last {
			t.Fatalf("%+v: the log is from %d to %d", c, first, last)
		}
	}
	log.Close()
	openLog(t, dir)
}

func TestVoteSurvivesRestart(t *testing.T) {
	dir := t.TempDir()
	log := openLog(t, dir)
	// Raft matches this exact error text to detect that it has never voted.
	if _, err := log.GetUint64([]byte("LastVoteTerm")); err == nil || err.Error() != "not found" {
		t.Fatal(err)
	}
	if err := errors.Join(log.SetUint64([]byte("LastVoteTerm"), 7), log.Set([]byte("LastVoteCand"), []byte("n2"))); err != nil {
		t.Fatal(err)
	}
	log.Close()
	log = openLog(t, dir)
	term, err := log.GetUint64([]byte("LastVoteTerm"))
	cand, cerr := log.Get([]byte("LastVoteCand"))
	if errors.Join(err, cerr) != nil || term != 7 || string(cand) != "n2" {
		t.Fatalf("%d %q %v %v", term, cand, err, cerr)
	}
}

// Entries that a new leader has replaced remain in the file's free pages, with valid checksums.
func TestLogNeverReturnsOldVersionOfOverwrittenEntry(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, format.RaftFile)
	log := openLog(t, dir)
	storeEntries(t, log, 1, 10)
	before, err := os.ReadFile(path)
	if err == nil {
		err = log.DeleteRange(5, 10)
	}
	if err == nil {
		err = log.StoreLogs([]*raft.Log{{Index: 5, Term: 2, Data: []byte("y")}})
	}
	if err != nil {
		t.Fatal(err)
	}
	storeEntries(t, log, 6, 600) // evict entry 5 from the cache of recent entries
	if err := log.DeleteRange(6, 600); err != nil {
		t.Fatal(err)
	}
	var l raft.Log
	if err := log.GetLog(5, &l); err != nil || l.Term != 2 {
		t.Fatalf("entry 5 is of term %d: %v", l.Term, err)
	}
	if err := log.GetLog(6, &l); !errors.Is(err, raft.ErrLogNotFound) {
		t.Fatalf("entry 6 was dropped: %v", err)
	}
	writeInto(t, path, before)
	for _, i := range []uint64{5, 6} {
		if err := log.GetLog(i, &l); !errors.As(err, new(*format.CorruptError)) {
			t.Errorf("entry %d of term %d was served: %v", i, l.Term, err)
		}
	}
}

func TestLargeLogCompactionRemovesOnlyRequestedEntries(t *testing.T) {
	dir := t.TempDir()
	log := openLog(t, dir)
	storeEntries(t, log, 1, 5000)
	noError(t, log.DeleteRange(1, 4500))
	noError(t, log.Close())
	next := uint64(4501)
	noError(t, raftlog.EachEntry(dir, func(l *raft.Log) error {
		if l.Index != next {
			t.Fatalf("entry %d, want %d", l.Index, next)
		}
		next++
		return nil
	}))
	if next != 5001 {
		t.Fatalf("the log ends at %d, want 5000", next-1)
	}
}
