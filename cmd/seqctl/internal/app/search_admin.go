package app

import (
	"context"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/internal/health"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// trustedFor is how long a node that has reached its leader is not probed again.
const trustedFor = 2 * time.Second

// reachedLeader records when a node passed the probe for a leader, and whether that leader has the directory.
type reachedLeader struct {
	at        time.Time
	directory bool
}

func (l reachedLeader) isRecent() bool { return time.Since(l.at) < trustedFor }

// adminNodeFirst orders addrs for an admin call.
//
// The first node that is alive chooses the command's cluster, because --server may mix clusters. If that node has no
// leader, a later one gets the call. But a node outside the directory Set must wait for the time of an election: the
// directory's old leader may hang, and such a node would forward the call to it.
func (a *App) adminNodeFirst(ctx context.Context, addrs []string) []string {
	if len(addrs) < 2 {
		return addrs
	}
	electionEnds := time.Now().Add(5 * a.leaderPatience())
	addrs, alive := a.liveNodeFirst(ctx, addrs)
	if !alive {
		return addrs
	}
	working := a.workingFirst(ctx, addrs, a.leaderPatience(), a.reachesLeader)
	leader := a.searched.leaderOf(working[0])
	if working[0] != addrs[0] && leader.isRecent() && !leader.directory && a.findsLeaderBy(ctx, addrs[0], electionEnds) {
		a.searched.setSilent(addrs[0], false)
		return addrs
	}
	return working
}

// leaderPatience leaves the call half of the timeout, even if no node has a leader.
func (a *App) leaderPatience() time.Duration { return min(a.patience(), a.Timeout/10) }

// liveNodeFirst puts the first node that answers at the front, and keeps the command in that node's cluster. Its
// probe needs no other node, so it is quick during an election too.
func (a *App) liveNodeFirst(ctx context.Context, addrs []string) (_ []string, found bool) {
	var mu sync.Mutex
	clusters := map[string]string{}
	addrs = a.workingFirst(ctx, addrs, a.firstPatience(), func(ctx context.Context, addr string) bool {
		clusterID, alive := a.clusterOf(ctx, addr)
		if alive {
			mu.Lock()
			defer mu.Unlock()
			clusters[addr] = clusterID
		}
		return alive
	})
	a.cluster.Learn(clusters[addrs[0]])
	return addrs, len(clusters) > 0
}

// clusterOf asks a node for its cluster, without choosing that for the command. The order of the addresses must
// decide, and not the speed of their nodes.
func (a *App) clusterOf(ctx context.Context, addr string) (clusterID string, alive bool) {
	if a.searched.leaderOf(addr).isRecent() {
		return a.cluster.ClusterID(), true
	}
	dialer, pin := a.Dialer, new(rpc.FirstCluster)
	pin.Learn(a.cluster.ClusterID())
	dialer.Cluster = pin
	// An AllocSvr answers a request for its traffic itself, and a store answers a local one.
	_, err := dialer.Status(ctx, addr, &seqpb.StatusRequest{Traffic: true, Local: true, NoProbes: true})
	return pin.ClusterID(), err == nil || isDenied(err)
}

// reachesLeader reports whether a node's Set has a leader. A node that is cut off from its Set accepts a call, and
// then waits for a leader until the call's deadline. It is therefore not enough that a node answers.
func (a *App) reachesLeader(ctx context.Context, addr string) bool {
	if a.searched.leaderOf(addr).isRecent() {
		return true
	}
	rep, err := a.Dialer.Status(ctx, addr, &seqpb.StatusRequest{NoProbes: true})
	if err != nil {
		return isDenied(err)
	}
	if len(rep.Sets) == 0 || (&health.Set{SetStatus: rep.Sets[0]}).Leader() == nil {
		return false
	}
	a.searched.setLeader(addr, reachedLeader{at: time.Now(), directory: rep.Sets[0].Directory})
	return true
}

// findsLeaderBy probes a node until it reaches a leader. Each probe has little time, because the node may forward
// it to an old leader that hangs. A command waits in vain only once.
func (a *App) findsLeaderBy(ctx context.Context, addr string, deadline time.Time) bool {
	if a.searched.electionAwaited.Load() {
		return false
	}
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	for {
		attempt, cancel := context.WithTimeout(ctx, a.leaderPatience())
		found := a.reachesLeader(attempt, addr)
		cancel()
		if found {
			return true
		}
		if !notify.Pause(ctx, a.leaderPatience()/5) {
			a.searched.electionAwaited.Store(true)
			return false
		}
	}
}

func (m *searchMemory) setLeader(addr string, leader reachedLeader) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.reachedLeader[addr] = leader
}

func (m *searchMemory) leaderOf(addr string) reachedLeader {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.reachedLeader[addr]
}
