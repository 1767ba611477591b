package guard

import (
	"errors"
	"io"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/durable"
)

func TestRaftLogRefusesToTruncateAppliedEntries(t *testing.T) {
	var failed error
	log := raft.NewInmemStore()
	for i := uint64(1); i <= 10; i++ {
		if err := log.StoreLog(&raft.Log{Index: i, Term: 1}); err != nil {
			t.Fatal(err)
		}
	}
	g := &Log{LogStore: log, Fail: func(err error) { failed = err }, Applied: func() uint64 { return 7 }}
	if err := g.DeleteRange(8, 10); err != nil || failed != nil {
		t.Fatalf("uncommitted entries: %v %v", err, failed)
	}
	if err := g.DeleteRange(1, 3); err != nil || failed != nil {
		t.Fatalf("old entries: %v %v", err, failed)
	}
	var lost *LostQuorumError
	if err := g.DeleteRange(6, 7); !errors.As(err, &lost) || !errors.As(failed, &lost) {
		t.Fatalf("committed entries: %v %v", err, failed)
	}
	if last, _ := log.LastIndex(); last != 7 {
		t.Fatalf("the log ends at %d", last)
	}
}

// After a crash, a node applies nothing until it hears from a leader. Meanwhile, only the persisted
// commit index protects committed entries from truncation.
func TestRaftLogRefusesToTruncateCommittedEntriesAfterCrash(t *testing.T) {
	log := &durable.MemoryLog{InmemStore: raft.NewInmemStore()}
	commit := uint64(0)
	guard := func() *Log {
		return &Log{LogStore: log, Watermark: log, Commit: func() uint64 { return commit }, Fail: func(error) {}, Applied: func() uint64 { return 0 }}
	}
	before := guard()
	for i := uint64(1); i <= 10; i++ {
		if commit = i - 1; i > 8 {
			commit = 7
		}
		if err := before.StoreLog(&raft.Log{Index: i, Term: 1}); err != nil {
			t.Fatal(err)
		}
	}
	commit = 0
	after := guard()
	if err := after.DeleteRange(8, 10); err != nil {
		t.Fatalf("entries that nobody knows to be committed: %v", err)
	}
	var lost *LostQuorumError
	if err := after.DeleteRange(7, 7); !errors.As(err, &lost) {
		t.Fatalf("a committed entry: %v", err)
	}
}

// brokenOnce is a log whose next write fails, like a disk that reports a lost write only once.
type brokenOnce struct {
	*raft.InmemStore
	broken bool
}

func (b *brokenOnce) StoreLogs(logs []*raft.Log) error {
	if b.broken {
		b.broken = false
		return io.ErrShortWrite
	}
	return b.InmemStore.StoreLogs(logs)
}

func TestLogRejectsWritesAfterFirstFailure(t *testing.T) {
	fails := 0
	log := &brokenOnce{InmemStore: raft.NewInmemStore()}
	g := &Log{LogStore: log, Fail: func(error) { fails++ }, Applied: func() uint64 { return 0 }}
	if err := g.StoreLog(&raft.Log{Index: 1}); err != nil {
		t.Fatal(err)
	}
	log.broken = true
	for range 2 {
		if err := g.StoreLog(&raft.Log{Index: 2}); !errors.Is(err, io.ErrShortWrite) {
			t.Fatalf("stored after a failure: %v", err)
		}
		if err := g.DeleteRange(1, 1); !errors.Is(err, io.ErrShortWrite) {
			t.Fatalf("deleted after a failure: %v", err)
		}
	}
	if last, _ := log.LastIndex(); last != 1 || fails != 1 {
		t.Fatalf("the log ends at %d, %d failures told", last, fails)
	}
}
