package storesvr

import (
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/statefile"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

func TestGracefulStopMergesTheJournalOnlyWhileARollbackTo040IsPossible(t *testing.T) {
	const keys = 100
	for version, want := range map[uint32]int{state.RoundVersion: 0, state.AgeVersion: keys} {
		g := newRealGroup(t, 1, nil)
		w := newWriter(t, g.leader()) // Its session has no stream, so the version does not rise by itself.
		w.propose(state.SetVersion{Version: version})
		w.extend(0, keys, 10)
		g.stop("n1")
		n := g.mustStart("n1")
		if got := n.st.Keys.(statefile.Backend[*state.Meta]).Dirty(); got != want {
			t.Errorf("cluster version %d: the journal has %d changes, want %d", version, got, want)
		}
	}
}

func TestLogEntryOfANewerReleaseIsNotCalledDamaged(t *testing.T) {
	g := newRealGroup(t, 1, nil)
	n := g.leader()
	if err := n.group.Raft().Apply([]byte{state.MaxVersion + 1, 1}, time.Second).Error(); err != nil {
		t.Fatal(err)
	}
	running := <-n.Failed()
	g.kill("n1")
	_, offline := disk.Verify(g.dirs["n1"])
	for _, err := range []error{running, offline} {
		if err == nil || !strings.Contains(err.Error(), "written by a newer release") || strings.Contains(err.Error(), "corrupt") {
			t.Errorf("got %v", err)
		}
	}
}
