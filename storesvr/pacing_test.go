package storesvr

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/durable"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

// stalledKeys blocks in Commit, like a store whose flush cannot keep up.
type stalledKeys struct {
	durable.Backend
	from atomic.Uint64
}

func (s *stalledKeys) Commit(index uint64, _ *state.Meta) {
	for from := s.from.Load(); from != 0 && index >= from; from = s.from.Load() {
		time.Sleep(10 * time.Millisecond)
	}
}

func TestSlowFollowerStopsAcceptingEntries(t *testing.T) {
	testenv.Slow(t)
	simulate(t, 3, nil, func(t *testing.T, g *group) {
		lead, id := g.leader(), g.follower().cfg.ID
		time.Sleep(time.Second)
		g.kill(id)
		storage := g.disks[id]
		keys := &stalledKeys{Backend: storage.Keys}
		storage.Keys = keys
		g.disks[id] = storage
		slow := g.start(id)
		time.Sleep(2 * time.Second)

		w := newWriter(t, lead)
		keys.from.Store(lead.group.Status().Applied + 3)
		defer keys.from.Store(0)
		// Write about 16 MB in fewer entries than Raft's own queue can hold.
		for range 100 {
			w.reserve(1<<31, 1<<31+10_000, 1<<50)
			time.Sleep(time.Millisecond)
		}
		time.Sleep(100 * time.Millisecond)
		last, err := storage.Log.LastIndex()
		if accepted := last - keys.from.Load(); err != nil || accepted > 70 {
			t.Errorf("the stalled follower accepted %d entries, %v", accepted, err)
		}
		keys.from.Store(0)
		sameState(t, lead, slow, 0)
	})
}

func TestLargeStateIsSnapshottedLessOften(t *testing.T) {
	simulate(t, 1, func(c *Config) { c.SnapshotThreshold, c.SnapshotInterval = 1, 10*time.Millisecond }, func(t *testing.T, g *group) {
		lead := g.leader()
		w := newWriter(t, lead)
		snapshotsAfter := func(entries int, keys uint64) uint64 {
			before := lead.group.Status().Taken
			for range entries {
				w.reserve(0, keys, 100)
			}
			time.Sleep(50 * time.Millisecond)
			return lead.group.Status().Taken - before
		}
		if got := [...]uint64{snapshotsAfter(1, 20*256), snapshotsAfter(10, 1), snapshotsAfter(10, 1)}; got != [...]uint64{1, 0, 1} {
			t.Errorf("snapshots: %v; want one, and the next after 20 entries", got)
		}
	})
}

func TestLeadersBulkWorkGivesWayToWaitingCallers(t *testing.T) {
	simulate(t, 1, nil, func(t *testing.T, g *group) {
		a, l := g.owner("a1"), g.leader()
		for _, waiting := range []uint32{0, 1} {
			a.seq++
			b := state.Batch{Session: 1, Incarnation: 1, Seq: a.seq, Ops: []state.Op{{Kind: state.OpReserve, Key: uid(1), Epoch: 1, Step: 10}}}
			rep, err := executeAt(t.Context(), l.leader, &seqpb.ExecuteRequest{
				ClusterId: a.welcome.ClusterId, Pass: a.welcome.Pass, Batch: codec.EncodeCommand(nil, b), Waiting: waiting,
			})
			testenv.Must(t, err)
			if busy := l.leader.Throttle().Busy(); rep.Refusal != nil || busy != (waiting > 0) {
				t.Errorf("with %d callers, the throttle is busy: %v; %v", waiting, busy, rep.Refusal)
			}
		}
	})
}
