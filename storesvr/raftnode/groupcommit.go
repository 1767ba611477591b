package raftnode

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// groupWaitMax limits how long a batch waits for others, as does twice the last commit's duration.
const groupWaitMax = 4 * time.Millisecond

// groupCommit hands the batches of busy AllocSvrs to Raft together, so that they
// share one log write. Each AllocSvr has one batch in flight; left alone, they take
// turns, and every batch pays for its own syncs. A batch without rivals does not wait.
type groupCommit struct {
	apply func(data []byte) raft.ApplyFuture

	mu       sync.Mutex
	waiting  []proposal
	inFlight int
	// expected is how many batches overlapped since the last release, and ended is when the last one finished.
	expected int
	ended    time.Time
	wait     time.Duration
}

type proposal struct {
	data   []byte
	future chan raft.ApplyFuture
}

// propose returns a completed future.
func (g *groupCommit) propose(data []byte) (f raft.ApplyFuture) {
	p := proposal{data, make(chan raft.ApplyFuture, 1)}
	var wait time.Duration
	g.releaseIf(func() bool {
		if wait = g.wait; g.inFlight == 0 && time.Since(g.ended) > wait {
			g.expected = 0
		}
		g.waiting = append(g.waiting, p)
		g.expected = max(g.expected, g.inFlight+len(g.waiting))
		return len(g.waiting) >= g.expected
	})
	if len(p.future) == 0 {
		timeout := time.AfterFunc(wait, func() { g.releaseIf(func() bool { return true }) })
		f = <-p.future
		timeout.Stop()
	} else {
		f = <-p.future
	}
	began := time.Now()
	_ = f.Error() // the caller reads it again
	g.mu.Lock()
	defer g.mu.Unlock()
	g.inFlight, g.ended = g.inFlight-1, time.Now()
	g.wait = min(2*g.ended.Sub(began), groupWaitMax)
	return f
}

// releaseIf calls due under the lock, and then proposes all waiting batches if it returned true.
func (g *groupCommit) releaseIf(due func() bool) {
	var group []proposal
	g.mu.Lock()
	if due() {
		group, g.waiting = g.waiting, nil
		g.inFlight += len(group)
		g.expected = g.inFlight
	}
	g.mu.Unlock()
	for _, p := range group {
		p.future <- g.apply(p.data)
	}
}
