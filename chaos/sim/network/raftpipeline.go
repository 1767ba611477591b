package network

import (
	"context"
	"time"

	"github.com/hashicorp/raft"
)

// raftPipeline is like the pipeline of Raft's TCP transport. It has two requests in flight, which the
// follower handles in order. The first request that fails breaks it.
type raftPipeline struct {
	transport *raftTransport
	to        raft.ServerAddress
	inFlight  chan *pipelined
	replies   chan raft.AppendFuture
	// open ends with Close, and intact also at the first failure.
	open, intact context.Context
	close, fail  context.CancelFunc
	// lastServed belongs to the latest request. Raft sends from one goroutine.
	lastServed chan struct{}
}

// pipelined is a request in a pipeline. It implements raft.AppendFuture.
type pipelined struct {
	request  *raft.AppendEntriesRequest
	response *raft.AppendEntriesResponse
	start    time.Time
	err      error
	done     chan struct{}
}

func (f *pipelined) Start() time.Time                      { return f.start }
func (f *pipelined) Request() *raft.AppendEntriesRequest   { return f.request }
func (f *pipelined) Response() *raft.AppendEntriesResponse { return f.response }

func (f *pipelined) Error() error {
	<-f.done
	return f.err
}

func (t *raftTransport) AppendEntriesPipeline(_ raft.ServerID, to raft.ServerAddress) (raft.AppendPipeline, error) {
	p := &raftPipeline{transport: t, to: to, inFlight: make(chan *pipelined), replies: make(chan raft.AppendFuture), lastServed: make(chan struct{})}
	close(p.lastServed)
	p.open, p.close = context.WithCancel(t.proc.ctx)
	p.intact, p.fail = context.WithCancel(p.open)
	go p.deliver()
	return p, nil
}

func (p *raftPipeline) AppendEntries(q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	f := &pipelined{request: q, response: r, start: time.Now(), done: make(chan struct{})}
	sent, previous, served := copyAppend(q), p.lastServed, make(chan struct{})
	p.lastServed = served
	serveInTurn := func(at *raftTransport) (raft.RPCResponse, bool) {
		select {
		case <-previous:
		case <-p.intact.Done():
			return raft.RPCResponse{}, false
		}
		defer close(served)
		return at.serve(sent, nil)
	}
	send := func() {
		defer close(f.done)
		f.err = raftExchange(p.transport, p.to, "pipelined append", sent, raftTimeout, r, serveInTurn)
	}
	if p.intact.Err() != nil || !p.transport.net.spawn(send) {
		return nil, ErrReset
	}
	select {
	case p.inFlight <- f:
		return f, nil
	case <-p.intact.Done():
		return nil, ErrReset
	}
}

func (p *raftPipeline) deliver() {
	for p.intact.Err() == nil {
		select {
		case f := <-p.inFlight:
			if f.Error() != nil {
				p.fail()
			}
			select {
			case p.replies <- f:
			case <-p.open.Done():
			}
		case <-p.intact.Done():
		}
	}
}

func (p *raftPipeline) Consumer() <-chan raft.AppendFuture { return p.replies }

func (p *raftPipeline) Close() error {
	p.close()
	return nil
}
