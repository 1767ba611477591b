package logwriter

import (
	"errors"
	"math"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seqsvr/seqsvr/internal/backoff"
)

// campaignWriteMax is how long a write may be in progress on a node that asks for votes. A node whose
// disk hangs would start a new term that it cannot lead.
const campaignWriteMax = time.Second

var errDiskBehind = errors.New("this node does not stand for election while it waits for its disk")

// Network is a transport with the optional methods that Raft looks for.
type Network interface {
	raft.Transport
	raft.WithPreVote
	raft.WithClose
}

// Transport enforces the rules that concern requests and replies, and measures the other members.
type Transport struct {
	Network
	writer *Writer
	// skipHold injects the bug that rule 1 prevents.
	skipHold bool

	requests chan raft.RPC
	closed   chan struct{}
	close    func()
	wg       sync.WaitGroup

	mu sync.Mutex
	// heartbeatAt is when the last heartbeat arrived, and heartbeatGaps measures the times between them.
	heartbeatAt   time.Time
	heartbeatGaps backoff.Latency
}

var _ Network = (*Transport)(nil)

// NewTransport wraps a network. skipHold is for fault-injection tests only.
func NewTransport(network Network, w *Writer, skipHold bool) *Transport {
	t := &Transport{Network: network, writer: w, skipHold: skipHold, requests: make(chan raft.RPC), closed: make(chan struct{})}
	t.close = sync.OnceFunc(func() { close(t.closed) })
	t.wg.Go(t.receive)
	return t
}

// Close closes the network.
func (t *Transport) Close() error {
	t.close()
	t.wg.Wait()
	return t.Network.Close()
}

// Consumer returns the requests for Raft's main loop.
func (t *Transport) Consumer() <-chan raft.RPC { return t.requests }

func (t *Transport) receive() {
	for {
		var rpc raft.RPC
		select {
		case rpc = <-t.Network.Consumer():
		case <-t.closed:
			return
		}
		if t.refusePreVote(rpc) {
			continue
		}
		// After an error the node stops, and closing the network ends the request.
		if t.storeTermOf(rpc.Command) == nil {
			t.forward(rpc)
		}
	}
}

func (t *Transport) forward(rpc raft.RPC) {
	select {
	case t.requests <- rpc:
	case <-t.closed:
	}
}

// refusePreVote answers a pre-vote that arrives while this node writes a vote, and reports whether it
// did. An election is under way then. Raft would grant the request after the write, even for the term
// of its own candidacy, so on slow disks most rounds would end in a split vote.
func (t *Transport) refusePreVote(rpc raft.RPC) bool {
	q, ok := rpc.Command.(*raft.RequestPreVoteRequest)
	if !ok || !t.writer.voting.Load() {
		return false
	}
	rpc.Respond(&raft.RequestPreVoteResponse{ProtocolVersion: q.ProtocolVersion, Term: q.Term}, nil)
	return true
}

// storeTermOf implements rule 4.
func (t *Transport) storeTermOf(request any) error {
	switch q := request.(type) {
	case *raft.AppendEntriesRequest:
		if !IsHeartbeat(q) {
			return t.writer.storeTerm(q.Term)
		}
	case *raft.InstallSnapshotRequest:
		return t.writer.storeTerm(q.Term)
	}
	return nil
}

// heartbeatGapMax is the longest time between two heartbeats that is not taken for an outage.
const heartbeatGapMax = time.Second

// SetHeartbeatHandler sets the handler that answers a follower's heartbeats beside Raft's main loop,
// which may be waiting for the disk.
//
// A leader or candidate gets its heartbeats through the main loop. The handler would change the term
// without waking that loop, which would then append its next entry, or count its next vote, in the
// term of the other leader.
func (t *Transport) SetHeartbeatHandler(handle func(raft.RPC)) {
	t.Network.SetHeartbeatHandler(func(rpc raft.RPC) {
		t.noteHeartbeat()
		if t.writer.cfg.Follows() {
			handle(rpc)
		} else {
			t.forward(rpc)
		}
	})
}

func (t *Transport) noteHeartbeat() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if gap := time.Since(t.heartbeatAt); gap < heartbeatGapMax {
		t.heartbeatGaps.Add(gap)
	}
	t.heartbeatAt = time.Now()
}

// HeartbeatGap returns the typical time between the heartbeats that this node receives. A leader sends
// the next one only after the reply, so that is the round trip plus the leader's pause.
func (t *Transport) HeartbeatGap() time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.heartbeatGaps.Mean()
}

// RequestPreVote implements the second half of rule 3. Every election begins with a pre-vote, except
// that of a follower to which the leader hands over.
func (t *Transport) RequestPreVote(id raft.ServerID, to raft.ServerAddress, q *raft.RequestPreVoteRequest, r *raft.RequestPreVoteResponse) error {
	if !t.writer.isDurable(math.MaxUint64) || t.writer.Disk.State().Pending > campaignWriteMax {
		return errDiskBehind
	}
	return t.Network.RequestPreVote(id, to, q, r)
}

// RequestVote asks for a vote. It reports the time of the answer even if Raft has given up on it.
func (t *Transport) RequestVote(id raft.ServerID, to raft.ServerAddress, q *raft.RequestVoteRequest, r *raft.RequestVoteResponse) error {
	sent := time.Now()
	if err := t.Network.RequestVote(id, to, q, r); err != nil {
		return err
	}
	t.writer.timeVote(sent)
	return nil
}

// AppendEntries sends entries or a heartbeat, and returns the reply when Raft may count it.
func (t *Transport) AppendEntries(id raft.ServerID, to raft.ServerAddress, q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) error {
	sent := time.Now()
	if err := t.Network.AppendEntries(id, to, q, r); err != nil {
		return err
	}
	if IsHeartbeat(q) {
		t.writer.Followers.update(id, q.Term, func(p *follower) { p.noteHeartbeat(time.Since(sent)) })
		return nil
	}
	return t.hold(id, q, r, time.Since(sent), t.closed)
}

// hold implements rule 1. After an error, Raft must not see the reply.
func (t *Transport) hold(id raft.ServerID, q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse, took time.Duration, cancel <-chan struct{}) error {
	if !r.Success || len(q.Entries) == 0 || t.skipHold {
		return nil
	}
	last := q.Entries[len(q.Entries)-1].Index
	t.writer.Followers.update(id, q.Term, func(p *follower) { p.acknowledge(last, took) })
	if err := t.writer.awaitDurable(last, cancel); err != nil {
		return err
	}
	t.writer.Followers.update(id, q.Term, (*follower).release)
	return nil
}

// AppendEntriesPipeline opens a pipeline that delivers each reply when Raft may count it.
func (t *Transport) AppendEntriesPipeline(id raft.ServerID, to raft.ServerAddress) (raft.AppendPipeline, error) {
	inner, err := t.Network.AppendEntriesPipeline(id, to)
	if err != nil {
		return nil, err
	}
	p := &pipeline{AppendPipeline: inner, replies: make(chan raft.AppendFuture), closed: make(chan struct{})}
	p.close = sync.OnceFunc(func() { close(p.closed) })
	go p.deliver(func(f raft.AppendFuture, took time.Duration) error {
		return t.hold(id, f.Request(), f.Response(), took, p.closed)
	})
	return p, nil
}

type pipeline struct {
	raft.AppendPipeline
	replies chan raft.AppendFuture
	closed  chan struct{}
	close   func()
}

func (p *pipeline) Consumer() <-chan raft.AppendFuture { return p.replies }

func (p *pipeline) Close() error {
	p.close()
	return p.AppendPipeline.Close()
}

// deliver passes the replies on in order. hold fails only if the pipeline is closed or the node stops.
func (p *pipeline) deliver(hold func(reply raft.AppendFuture, took time.Duration) error) {
	took := time.Duration(math.MaxInt64)
	for {
		var reply raft.AppendFuture
		select {
		case reply = <-p.AppendPipeline.Consumer():
			// This reply arrived at some time while the previous one was held. If the hold counted as the
			// follower's time, a slow leader would take its followers for slow too, and stay in office.
			took = min(took, time.Since(reply.Start()))
		default:
			select {
			case reply = <-p.AppendPipeline.Consumer():
				took = time.Since(reply.Start())
			case <-p.closed:
				return
			}
		}
		if hold(reply, took) != nil {
			return
		}
		select {
		case p.replies <- reply:
		case <-p.closed:
			return
		}
	}
}
