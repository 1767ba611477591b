package storesvr

import (
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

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
