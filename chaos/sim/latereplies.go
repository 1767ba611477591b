package sim

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/chaos/history"
	"github.com/seqsvr/seqsvr/chaos/sim/network"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr"
)

// lateReplies is a network hook that isolates a leader from its peers, but keeps the replies that
// were on their way to it.
type lateReplies struct {
	leader string

	mu sync.Mutex
	// isolated is false at first, while the leader's requests still arrive and their replies are held.
	isolated bool
	held     []chan struct{}
}

func (l *lateReplies) verdict(m *network.Message) network.Verdict {
	if !strings.HasPrefix(m.Method, "Raft ") || (m.From != l.leader && m.To != l.leader) {
		return network.Verdict{}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.isolated {
		return network.Verdict{Drop: true}
	}
	if m.Reply && m.To == l.leader {
		l.held = append(l.held, make(chan struct{}))
		return network.Verdict{Hold: l.held[len(l.held)-1]}
	}
	return network.Verdict{}
}

func (l *lateReplies) isolate() (held []chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.isolated = true
	return l.held
}

// injectLateReplies isolates the leader, and delivers its followers' last replies one by one. Each
// keeps it from stepping down, so it still leads when the others have elected a successor. From then
// on it must answer no read.
func injectLateReplies(x *nemesis) bool {
	timeout := storesvr.DefaultRaftTimeoutFor(x.c.opt.TTL)
	apart := x.r.Between(timeout*6/10, timeout*9/10)
	leader, ok := x.store(true)
	if !ok || !x.quiet([]string{"hook"}) {
		return false
	}
	set := x.c.setOf(leader)
	end := x.begin(history.Fault{Name: "late-replies", Node: leader, Losses: 1}, append(slices.Clone(set.machines), "hook")...)
	late := &lateReplies{leader: leader}
	x.c.net.Hook(late.verdict)
	x.wg.Go(func() {
		defer end()
		defer x.c.net.Hook(nil)
		time.Sleep(timeout / 3)
		var reads sync.WaitGroup
		for _, reply := range late.isolate() {
			time.Sleep(apart - timeout/10)
			reads.Go(func() { x.c.readAtDeposed(set, leader) })
			time.Sleep(timeout / 10)
			close(reply)
		}
		reads.Wait()
	})
	return true
}

// readAtDeposed reads at a store if another one already leads a later term, and expects a refusal.
func (c *Cluster) readAtDeposed(set *simSet, deposed string) {
	successor := c.leaderOf(set)
	if successor == "" || successor == deposed {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	rep, err := network.StoreConn(c.net.Dial(c.net.Start("op"), rpcAddr(deposed))).Read(ctx, &seqpb.ReadRequest{ClusterId: clusterID})
	if err == nil && !refused(rep.Refusal) {
		c.monitor.violation("stale read: %s answered a read that began while %s was leading", deposed, successor)
	}
}
