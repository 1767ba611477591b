package raftnode

import (
	"testing"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/durable"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// A replica comparison may open a view of the state file during shutdown. Left open, that view
// would block closing the file, and the process would never exit.
func TestReplicaComparisonDuringShutdownDoesNotBlockClosingStorage(t *testing.T) {
	st := durable.MemoryStorage()
	g := &Group{leaving: make(chan struct{}), failure: notify.NewFailure(), fsm: &fsm{keys: st.Keys}}
	c := newComparison(g)
	close(g.leaving)
	c.run()
	c.mark(7, state.Compare{Limit: 10}, state.New(st.Keys))
	if err := st.Close(); err != nil {
		t.Error(err)
	}
}
