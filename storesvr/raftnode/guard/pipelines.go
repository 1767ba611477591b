package guard

import (
	"sync"

	"github.com/hashicorp/raft"
)

// Pipelines tracks the leader's open replication pipelines, so that a stopping node can close them.
//
// When a follower reports a newer term, Raft stops reading that pipeline's responses. The sending
// goroutine may then block until someone else closes the pipeline. Shutdown would wait for that
// goroutine forever.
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
