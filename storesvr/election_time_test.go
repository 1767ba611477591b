package storesvr

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func TestStoresElectWithinSecondsOfTheEndOfADiskStall(t *testing.T) {
	// After 6 s, the test of the idle disk is the write that hangs. Otherwise it is a vote.
	for _, beforeLoss := range []time.Duration{6 * time.Second, 0} {
		onSlowDisks(t, func(t *testing.T, g *group, disks map[string]*slowDisk) {
			old := g.leader()
			ahead, behind := g.followers()
			g.setCut(behind, true)
			commitTime(t, old)
			disks[ahead].set(hung)
			time.Sleep(beforeLoss)
			g.setCut(old.cfg.ID, true)
			g.setCut(behind, false)
			time.Sleep(80 * time.Second)

			// The only store that can win loses its first rounds.
			g.setCut(behind, true)
			disks[ahead].set(0)
			time.Sleep(3 * time.Second)
			g.setCut(behind, false)
			testenv.Eventually(t, 5*time.Second, "a leader", g.nodes[ahead].group.IsLeader)
		})
	}
}

func TestFollowersGiveUpOnALostLeaderSoonAfterTheTimeout(t *testing.T) {
	onSlowDisks(t, func(t *testing.T, g *group, _ map[string]*slowDisk) {
		for range 10 {
			old := g.leader()
			timeout := old.group.Raft().ReloadableConfig().HeartbeatTimeout
			g.setCut(old.cfg.ID, true)
			for _, follows := range []bool{true, false} { // after 0.75 and 1.5 timeouts
				time.Sleep(timeout * 3 / 4)
				for _, id := range g.others(old.cfg.ID) {
					if leader := g.nodes[id].group.Status().Leader; (leader == old.cfg.ID) != follows {
						t.Fatalf("%s follows %q after the loss of %s", id, leader, old.cfg.ID)
					}
				}
			}
			g.leader()
			g.setCut(old.cfg.ID, false)
			time.Sleep(10 * time.Second)
		}
	})
}

// farWire is a transport with a round trip, on which a transfer needs a new connection.
type farWire struct {
	*raft.InmemTransport
	roundTrip *atomic.Int64
}

func (w farWire) AppendEntries(id raft.ServerID, to raft.ServerAddress, q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) error {
	time.Sleep(time.Duration(w.roundTrip.Load()))
	return w.InmemTransport.AppendEntries(id, to, q, r)
}

func (w farWire) TimeoutNow(id raft.ServerID, to raft.ServerAddress, q *raft.TimeoutNowRequest, r *raft.TimeoutNowResponse) error {
	time.Sleep(4 * time.Duration(w.roundTrip.Load()))
	return w.InmemTransport.TimeoutNow(id, to, q, r)
}

func TestLeadershipMovesToADistantStore(t *testing.T) {
	var roundTrip atomic.Int64
	simulateOver(t, 3, nil, func(tr *raft.InmemTransport) raft.Transport { return farWire{tr, &roundTrip} }, func(t *testing.T, g *group) {
		g.allJoin()
		roundTrip.Store(int64(150 * time.Millisecond))
		defer roundTrip.Store(0)
		for range 3 {
			time.Sleep(3 * time.Second)
			next := g.follower()
			testenv.Must(t, g.leader().group.TransferTo(t.Context(), next.cfg.ID))
			if g.leader() != next {
				t.Fatalf("%s leads, want %s", g.leader().cfg.ID, next.cfg.ID)
			}
		}
	})
}
