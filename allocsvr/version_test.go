package allocsvr

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// oldSet makes the leader report a cluster version that is too low, and counts the
// messages of the session.
type oldSet struct {
	welcomes, heartbeats, goodbyes atomic.Int32
}

func (o *oldSet) install(c *Config) {
	tapped(tappedConn{
		up: func(m *seqpb.SessionUp) {
			if m.Heartbeat != nil {
				o.heartbeats.Add(1)
			}
		},
		down: func(m *seqpb.SessionDown) {
			if m.Goodbye != nil {
				o.goodbyes.Add(1)
			}
			if m.Welcome != nil {
				o.welcomes.Add(1)
				m.ClusterVersion = state.MinVersion - 1
			}
		},
	})(c)
}

func (o *oldSet) wantRefusal(t *testing.T, n *node, within time.Duration) {
	t.Helper()
	want := fmt.Sprintf("set s1 is at cluster version %d, and this release needs %d: stop the whole cluster, and upgrade all nodes",
		state.MinVersion-1, state.MinVersion)
	select {
	case err := <-n.Failed():
		if err.Error() != want {
			t.Errorf("got %q, want %q", err, want)
		}
	case <-time.After(within):
		t.Error("the node did not fail")
	}
	if o.heartbeats.Load() != 0 || n.Ready() == nil {
		t.Errorf("%d heartbeats, and readiness is %v", o.heartbeats.Load(), n.Ready())
	}
}

func TestNewNodeLeavesASetBelowTheLowestVersion(t *testing.T) {
	inRig(t, auto, func(r *rig) {
		serving, old := r.boot("a"), &oldSet{}
		old.wantRefusal(r.t, r.boot("b", old.install), 6*time.Second)
		if begun, ended := old.welcomes.Load(), old.goodbyes.Load(); begun == 0 || ended != begun {
			r.t.Errorf("%d sessions began, and %d ended", begun, ended)
		}
		serving.wantNext(r.t, uid(1), 1)
	})
}

func TestRefusalOfALowVersionLeavesTheArenaToThePreviousRelease(t *testing.T) {
	inRig(t, auto, func(r *rig) {
		r.crashedNode()
		old := &oldSet{}
		refusing := r.boot("a", old.install)
		old.wantRefusal(r.t, refusing, 100*time.Millisecond)
		if err := refusing.Stop(r.t.Context()); err != nil {
			r.t.Error(err)
		}
		r.boot("a").wantNext(r.t, uid(1), 2)
	})
}
