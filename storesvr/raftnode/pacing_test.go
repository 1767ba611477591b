package raftnode

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/durable"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

func TestSnapshotGivesWayToCommitsUnlessItIsUrgent(t *testing.T) {
	const work, lag = 2 * snapshotBurst, 10 * time.Millisecond
	for name, tc := range map[string]struct {
		sinceCommit, lag time.Duration
		logBytes         int
		backups          int32
		leaving          bool
		least, most      time.Duration
	}{
		"an idle store":            {sinceCommit: pacedFor, lag: lag},
		"between slow commits":     {sinceCommit: pacedFor / 2, least: work, most: work},
		"the CPU is short":         {lag: lag, least: pacedFor - work, most: pacedFor + 3*lag},
		"a backup waits":           {lag: lag, backups: 1, least: work, most: work + lag},
		"a backup between commits": {sinceCommit: pacedFor / 2, backups: 1},
		"the log is full":          {lag: lag, logBytes: logBytesMin + 1, least: work, most: work + lag},
		"the node is leaving":      {lag: lag, leaving: true, most: work + lag},
	} {
		synctest.Test(t, func(t *testing.T) {
			f, _ := testFSM(&durable.MemoryIdentity{})
			g := &Group{fsm: f}
			g.backups.Store(tc.backups)
			f.logSize.add([]*raft.Log{{Data: make([]byte, tc.logBytes)}})
			time.Sleep(tc.sinceCommit)
			f.pace = func(sink io.Writer) io.Writer {
				w := g.paceSnapshot(sink).(*pacedWriter)
				w.sleep = func(d time.Duration) bool {
					time.Sleep(d + tc.lag)
					return !tc.leaving
				}
				time.Sleep(work)
				return w
			}
			view, err := f.keys.Snapshot(0, &f.st.Meta)
			testenv.Must(t, err)
			snap, began := fsmSnapshot{fsm: f, view: view}, time.Now()
			defer snap.Release()
			testenv.Must(t, snap.Persist(&recordingSink{}))
			if paused := time.Since(began) - work; paused < tc.least || paused > tc.most {
				t.Errorf("%s: it paused for %v, want %v to %v", name, paused, tc.least, tc.most)
			}
		})
	}
}

func TestOnlyABackupMakesASmallSnapshotUrgent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		addr, transport := raft.NewInmemTransport("n1")
		g, err := Start(Config{
			ID: "n1", Cluster: "c", Set: "s1", Bootstrap: true, PeersAreAll: true,
			Peers:   []state.StoreNode{{ID: "n1", RaftAddr: string(addr)}},
			Timeout: time.Second, SnapshotInterval: time.Hour, Changed: notify.NewSignal(), Logger: zap.NewNop(),
		}, durable.MemoryStorage(), transport)
		testenv.Must(t, err)
		defer func() { testenv.Must(t, g.Close(t.Context(), false)) }()
		pace, urgent := g.fsm.pace, false
		g.fsm.pace = func(w io.Writer) io.Writer {
			urgent = g.snapshotIsUrgent()
			return pace(w)
		}
		time.Sleep(time.Minute)
		_, backup, err := g.Backup(t.Context())
		testenv.Must(t, err)
		testenv.Must(t, backup.Close())
		if !urgent || g.snapshotIsUrgent() {
			t.Errorf("urgent during the backup: %v, and after it: %v", urgent, g.snapshotIsUrgent())
		}
	})
}
