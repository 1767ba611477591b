package guard

import (
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/storesvr/raftnode/logwriter"
)

// Newcomer is a transport wrapper that keeps a wiped or rolled-back node from voting until it has
// caught up.
//
// Such a node has forgotten entries that it helped to commit. Together with a lagging node it could
// elect a leader that lacks those entries, and numbers would be issued twice. Until the node has
// caught up or bootstrapped the group (raftnode/bootstrap.go), two rules apply:
//
//   - It neither votes nor stands for election.
//   - At first it ignores all leaders, so that a leader that needs it for a quorum steps down.
//
// The node has caught up when it holds a leader's last entry, and that entry is from the leader's
// own term. That leader was elected without this node, so it has every committed entry. A prefix of
// the leader's log is not enough, because this node may have helped to commit the rest. Once the
// node has recorded on disk that it has caught up, Newcomer passes all requests through.
type Newcomer struct {
	logwriter.Network
	log   *zap.Logger
	quiet time.Duration
	term  func() uint64
	// joined durably records that the node has caught up, and stops the node if the write fails.
	joined func() error
	follow func(raft.Server) error

	CaughtUp atomic.Bool
	// FirstCommit is the first commit index that a leader has announced since the start.
	FirstCommit atomic.Uint64
	// Arriving is the most recent snapshot request from a leader.
	Arriving atomic.Pointer[raft.InstallSnapshotRequest]
	out      chan raft.RPC
	stop     chan struct{}
	once     sync.Once
	wg       sync.WaitGroup

	mu        sync.Mutex
	heartbeat func(raft.RPC)
	since     time.Time
	leader    raft.ServerID
}

const (
	// minFullBatch is a lower bound, across all seqsvr releases, on the limit of entries per
	// AppendEntries request. A request with fewer entries shows that the leader has no more to
	// send.
	minFullBatch = 16
)

var (
	errNotElected  = errors.New("this node has not caught up yet and does not stand for election")
	errNotJoined   = errors.New("this node has not caught up yet and does not vote")
	errStillQuiet  = errors.New("this node has just started without state and accepts no leader yet")
	errRaftStopped = errors.New("this node is stopping")
)

func NewNewcomer(tr logwriter.Network, quiet time.Duration, log *zap.Logger, term func() uint64, joined func() error, follow func(raft.Server) error) *Newcomer {
	n := &Newcomer{
		Network: tr, log: log, quiet: quiet, since: time.Now(), term: term, joined: joined, follow: follow,
		out: make(chan raft.RPC), stop: make(chan struct{}),
	}
	tr.SetHeartbeatHandler(n.handleHeartbeat)
	n.wg.Go(n.run)
	return n
}

// Consumer returns the channel from which Raft reads the requests that were not rejected.
func (n *Newcomer) Consumer() <-chan raft.RPC { return n.out }

// SetHeartbeatHandler sets the handler for heartbeats that were not rejected.
func (n *Newcomer) SetHeartbeatHandler(f func(raft.RPC)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.heartbeat = f
}

// RequestVote sends a vote request, unless this node has not caught up yet.
func (n *Newcomer) RequestVote(id raft.ServerID, to raft.ServerAddress, q *raft.RequestVoteRequest, r *raft.RequestVoteResponse) error {
	if !n.CaughtUp.Load() {
		return errNotElected
	}
	return n.Network.RequestVote(id, to, q, r)
}

// RequestPreVote is like RequestVote for pre-votes.
func (n *Newcomer) RequestPreVote(id raft.ServerID, to raft.ServerAddress, q *raft.RequestPreVoteRequest, r *raft.RequestPreVoteResponse) error {
	if !n.CaughtUp.Load() {
		return errNotElected
	}
	return n.Network.RequestPreVote(id, to, q, r)
}

// Close stops forwarding requests and closes the transport.
func (n *Newcomer) Close() error {
	n.once.Do(func() { close(n.stop) })
	n.wg.Wait()
	return n.Network.Close()
}

func (n *Newcomer) run() {
	for {
		select {
		case <-n.stop:
			return
		case rpc, ok := <-n.Network.Consumer():
			if !ok {
				return
			}
			n.handleRPC(rpc)
		}
	}
}

func (n *Newcomer) handleHeartbeat(rpc raft.RPC) {
	if err := n.checkRequest(rpc.Command); err != nil {
		reject(rpc, err)
		return
	}
	n.mu.Lock()
	f := n.heartbeat
	n.mu.Unlock()
	if f != nil {
		f(rpc)
		return
	}
	reject(rpc, errStillQuiet)
}

func (n *Newcomer) handleRPC(rpc raft.RPC) {
	err := n.checkRequest(rpc.Command)
	if err == nil && !n.CaughtUp.Load() {
		err = n.followSender(rpc.Command)
	}
	if err != nil {
		if rpc.Reader != nil {
			// The leader streams a snapshot even if it is rejected, so read and discard the data.
			_, _ = io.Copy(io.Discard, rpc.Reader)
		}
		reject(rpc, err)
		return
	}
	if snap, ok := rpc.Command.(*raft.InstallSnapshotRequest); ok {
		n.Arriving.Store(snap)
	}
	q, ok := rpc.Command.(*raft.AppendEntriesRequest)
	if ok {
		n.FirstCommit.CompareAndSwap(0, q.LeaderCommitIndex)
	}
	if !ok || n.CaughtUp.Load() {
		n.forward(rpc)
		return
	}
	inner := make(chan raft.RPCResponse, 1)
	if !n.forward(raft.RPC{Command: q, RespChan: inner}) {
		reject(rpc, errRaftStopped)
		return
	}
	select {
	case a := <-inner:
		if r, ok := a.Response.(*raft.AppendEntriesResponse); ok && a.Error == nil && r.Success && reachesEnd(q) {
			n.join()
		}
		rpc.RespChan <- a
	case <-n.stop:
		reject(rpc, errRaftStopped)
	}
}

// reject answers a request with an error. AppendEntries gets an empty response too, because the
// pipeline of Raft's in-memory transport panics without one.
func reject(rpc raft.RPC, err error) {
	var response any
	if _, ok := rpc.Command.(*raft.AppendEntriesRequest); ok {
		response = &raft.AppendEntriesResponse{}
	}
	rpc.Respond(response, err)
}

func (n *Newcomer) followSender(cmd any) error {
	c, ok := cmd.(raft.WithRPCHeader)
	if !ok {
		return nil
	}
	h := c.GetRPCHeader()
	id := raft.ServerID(h.ID)
	n.mu.Lock()
	followed := n.leader == id
	n.mu.Unlock()
	if followed {
		return nil
	}
	if err := n.follow(raft.Server{ID: id, Address: n.DecodePeer(h.Addr)}); err != nil {
		return err
	}
	n.mu.Lock()
	n.leader = id
	n.mu.Unlock()
	return nil
}

// reachesEnd reports whether a replication request brings a follower fully up to date. The request
// must end at the leader's last entry, and that entry must be from the leader's own term.
func reachesEnd(q *raft.AppendEntriesRequest) bool {
	if k := len(q.Entries); k > 0 {
		return k < minFullBatch && q.Entries[k-1].Term == q.Term
	}
	return q.PrevLogEntry > 0 && q.PrevLogTerm == q.Term
}

func (n *Newcomer) join() {
	if !n.CaughtUp.Load() && n.joined() == nil {
		n.Done()
	}
}

// Begin is called when the node turns out to have lost data. The node briefly ignores all leaders,
// and does not vote until it has caught up.
func (n *Newcomer) Begin() {
	n.mu.Lock()
	n.since, n.leader = time.Now(), ""
	n.mu.Unlock()
	n.CaughtUp.Store(false)
}

// IsQuiet reports whether the node still ignores all leaders, as it does for a short time after
// losing data.
func (n *Newcomer) IsQuiet() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return time.Since(n.since) < n.quiet
}

// Done marks the node as caught up, so that it participates fully from now on.
func (n *Newcomer) Done() {
	if n.CaughtUp.CompareAndSwap(false, true) {
		n.log.Info("caught up with the leader; this node now votes")
	}
}

func (n *Newcomer) forward(rpc raft.RPC) bool {
	select {
	case n.out <- rpc:
		return true
	case <-n.stop:
		return false
	}
}

func (n *Newcomer) checkRequest(cmd any) error {
	if err := checkTerm(cmd, n.term()); err != nil || n.CaughtUp.Load() {
		return err
	}
	switch cmd.(type) {
	case *raft.RequestVoteRequest, *raft.RequestPreVoteRequest, *raft.TimeoutNowRequest:
		return errNotJoined
	}
	if n.IsQuiet() {
		return errStillQuiet
	}
	return nil
}
