package raftnode

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// orderFSM records the commands in the order of the log.
type orderFSM struct{ applied []byte }

func (f *orderFSM) Apply(l *raft.Log) any {
	f.applied = append(f.applied, l.Data...)
	return state.Reply{}
}
func (*orderFSM) Snapshot() (raft.FSMSnapshot, error) { return nil, raft.ErrNothingNewToSnapshot }
func (*orderFSM) Restore(io.ReadCloser) error         { return nil }

func TestProposalCannotBeOvertakenOnceItIsQueued(t *testing.T) {
	conf, store, fsm := raft.DefaultConfig(), raft.NewInmemStore(), &orderFSM{}
	conf.LocalID, conf.Logger = "n1", hclog.NewNullLogger()
	synctest.Test(t, func(t *testing.T) {
		addr, transport := raft.NewInmemTransport("n1")
		r, err := raft.NewRaft(conf, fsm, store, store, raft.NewInmemSnapshotStore(), transport)
		testenv.Must(t, err)
		defer func() { testenv.Must(t, r.Shutdown().Error()) }()
		testenv.Must(t, r.BootstrapCluster(raft.Configuration{Servers: []raft.Server{{ID: "n1", Address: addr}}}).Error())
		<-r.LeaderCh()

		c := &calls{raft: r, inFlight: notify.NewInFlight(), failure: notify.NewFailure(), admit: func([]byte) error { return nil }}
		var second error
		_, err = c.ProposeInOrder(t.Context(), []byte("1"), func() { second = r.Apply([]byte("2"), time.Second).Error() })
		if err != nil || second != nil || string(fsm.applied) != "12" {
			t.Errorf("the log has %q: %v, %v", fsm.applied, err, second)
		}
	})
}
