package guard

import (
	"sync"

	"github.com/hashicorp/raft"
)

// Pipelines tracks the leader's open replication pipelines.
//
// Raft reads a pipeline's responses in a goroutine that exits when a follower reports a newer term.
// The sending goroutine may not notice in time, and then blocks forever. Only closing the pipeline
// unblocks it, and Raft leaves that to the blocked goroutine. A stopping node waits for all of
// Raft's goroutines, so it must close the pipelines itself.
type Pipelines struct {
	mu     sync.Mutex
	closed bool
	open   map[raft.AppendPipeline]bool
}

// add registers a pipeline. It returns false if Close has already been called.
func (p *Pipelines) add(one raft.AppendPipeline) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return false
	}
	if p.open == nil {
		p.open = map[raft.AppendPipeline]bool{}
	}
	p.open[one] = true
	return true
}

func (p *Pipelines) remove(one raft.AppendPipeline) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.open, one)
}

func (p *Pipelines) Close() {
	p.mu.Lock()
	open := p.open
	p.open, p.closed = nil, true
	p.mu.Unlock()
	for one := range open {
		_ = one.Close()
	}
}
