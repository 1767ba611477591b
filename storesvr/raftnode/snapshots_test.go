package raftnode

import (
	"bytes"
	"context"
	"errors"
	"io"
	"testing"

	"github.com/seqsvr/seqsvr/storesvr/raftnode/durable"
)

func TestStoppingNodeCancelsSnapshot(t *testing.T) {
	f, failures := testFSM(&durable.MemoryIdentity{})
	if err := f.Restore(io.NopCloser(bytes.NewReader(bootstrappedSnapshot(t, 10)))); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	f.leaving = ctx.Done()
	snap, err := f.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer snap.Release()
	cancel()
	var sink recordingSink
	if err := snap.Persist(&sink); !errors.Is(err, ErrStopping) || sink.closed || !sink.canceled || len(*failures) != 0 {
		t.Errorf("%v, closed %v, canceled %v, the node was told %v", err, sink.closed, sink.canceled, *failures)
	}
}
