package guard

import (
	"errors"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"
)

func TestOutdatedSnapshotFromLeaderIsRejected(t *testing.T) {
	var arriving atomic.Pointer[raft.InstallSnapshotRequest]
	g := &Snapshots{SnapshotStore: raft.NewInmemSnapshotStore(), Applied: func() uint64 { return 20 }, Arriving: &arriving}
	create := func(index uint64) error {
		sink, err := g.Create(1, index, 1, raft.Configuration{}, 1, nil)
		if err != nil {
			return err
		}
		return sink.Close()
	}
	send := func(index uint64) error {
		arriving.Store(&raft.InstallSnapshotRequest{LastLogIndex: index, LastLogTerm: 1})
		return create(index)
	}
	if err := create(15); err != nil {
		t.Fatal(err)
	}
	for _, index := range []uint64{14, 16, 19} {
		if err := send(index); !errors.As(err, new(*StaleSnapshotError)) {
			t.Errorf("a leader's of %d: %v", index, err)
		}
	}
	for _, index := range []uint64{20, 25} {
		if err := send(index); err != nil {
			t.Errorf("a leader's of %d: %v", index, err)
		}
	}
	if err := create(24); !errors.As(err, new(*StaleSnapshotError)) {
		t.Errorf("an own one that a leader's has overtaken: %v", err)
	}
}
