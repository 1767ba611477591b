package guard

import (
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/zap"
)

// Newcomer stands between the network and a Raft node whose directory was empty, or is an
// old copy.
//
// Such a node has forgotten which entries it acknowledged and for whom it voted. Were it
// to take part at once, a stale node and this one could form a quorum without an entry
// that it had helped to commit: a number would be issued twice. Therefore, until it
// has caught up with a leader, or has founded the group (raftnode/founding.go):
//
//   - it votes for nobody, and does not stand for election: a log that was caught up
//     half way must not win over one that is older still;
//   - it takes nothing from a leader during its first moments: by then, a leader that
//     needed this node's voice for its quorum has stepped down.
//
// It has caught up when it holds the end of a leader's log, and that end is of the
// leader's own term: that leader was elected without this node, so its log has all
// that was ever committed, and all of its own entries that this node has ever
// acknowledged. An earlier part of the log will not do: what follows may have been
// committed with this node's help. From then on the newcomer only passes things
// through, and this is remembered on disk.
type Newcomer struct {
	raft.Transport
	log   *zap.Logger
	quiet time.Duration
	// term is the node's own.
	term func() uint64
	// joined is called once; an error fails the node.
	joined func() error
	// follow is called before it takes anything from a leader that is not followed yet.
	follow func(raft.Server) error

	CaughtUp atomic.Bool
	// FirstCommit is the first commit index that a leader has announced since the start.
	FirstCommit atomic.Uint64
	// Arriving is the last snapshot that a leader has sent.
	Arriving atomic.Pointer[raft.InstallSnapshotRequest]
	out      chan raft.RPC
	stop     chan struct{}
	once     sync.Once
	wg       sync.WaitGroup

	mu        sync.Mutex
	heartbeat func(raft.RPC)
	since     time.Time
	// leader is the last one that was followed.
	leader raft.ServerID
}

const (
	// wholeBelow: a request with fewer entries ends where the leader's log does. Raft
	// sends all that there is, up to MaxAppendEntries, which was never lower.
	wholeBelow = 16
)

var (
	errNotElected  = errors.New("this node has not caught up yet and does not stand for election")
	errNotJoined   = errors.New("this node has not caught up yet and does not vote")
	errStillQuiet  = errors.New("this node has just started without state and accepts no leader yet")
	errRaftStopped = errors.New("this node is stopping")
)

func NewNewcomer(tr raft.Transport, quiet time.Duration, log *zap.Logger, term func() uint64, joined func() error, follow func(raft.Server) error) *Newcomer {
	n := &Newcomer{
		Transport: tr, log: log, quiet: quiet, since: time.Now(), term: term, joined: joined, follow: follow,
		out: make(chan raft.RPC), stop: make(chan struct{}),
	}
	tr.SetHeartbeatHandler(n.fast)
	n.wg.Go(n.run)
	return n
}

// Consumer is what Raft reads.
func (n *Newcomer) Consumer() <-chan raft.RPC { return n.out }

// SetHeartbeatHandler keeps Raft's fast path for later.
func (n *Newcomer) SetHeartbeatHandler(f func(raft.RPC)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.heartbeat = f
}

// RequestVote asks for a vote, if this node may have it.
func (n *Newcomer) RequestVote(id raft.ServerID, to raft.ServerAddress, q *raft.RequestVoteRequest, r *raft.RequestVoteResponse) error {
	if !n.CaughtUp.Load() {
		return errNotElected
	}
	return n.Transport.RequestVote(id, to, q, r)
}

// RequestPreVote is the same for the vote before; embedding the interface hides it.
func (n *Newcomer) RequestPreVote(id raft.ServerID, to raft.ServerAddress, q *raft.RequestPreVoteRequest, r *raft.RequestPreVoteResponse) error {
	if !n.CaughtUp.Load() {
		return errNotElected
	}
	pv, ok := n.Transport.(raft.WithPreVote)
	if !ok {
		return errors.New("the transport has no pre-vote")
	}
	return pv.RequestPreVote(id, to, q, r)
}

// Close ends the forwarding and the transport.
func (n *Newcomer) Close() error {
	n.once.Do(func() { close(n.stop) })
	n.wg.Wait()
	if c, ok := n.Transport.(raft.WithClose); ok {
		return c.Close()
	}
	return nil
}

func (n *Newcomer) run() {
	for {
		select {
		case <-n.stop:
			return
		case rpc, ok := <-n.Transport.Consumer():
			if !ok {
				return
			}
			n.take(rpc)
		}
	}
}

// fast takes heartbeats that the transport delivers on goroutines of its own.
func (n *Newcomer) fast(rpc raft.RPC) {
	if err := n.refuses(rpc.Command); err != nil {
		rpc.Respond(nil, err)
		return
	}
	n.mu.Lock()
	f := n.heartbeat
	n.mu.Unlock()
	if f != nil {
		f(rpc)
		return
	}
	rpc.Respond(nil, errStillQuiet)
}

func (n *Newcomer) take(rpc raft.RPC) {
	err := n.refuses(rpc.Command)
	if err == nil && !n.CaughtUp.Load() {
		err = n.meetLeader(rpc.Command)
	}
	if err != nil {
		if rpc.Reader != nil {
			// The sender streams a snapshot, whatever we say.
			_, _ = io.Copy(io.Discard, rpc.Reader)
		}
		rpc.Respond(nil, err)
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
		n.pass(rpc)
		return
	}
	inner := make(chan raft.RPCResponse, 1)
	if !n.pass(raft.RPC{Command: q, RespChan: inner}) {
		rpc.Respond(nil, errRaftStopped)
		return
	}
	select {
	case a := <-inner:
		if r, ok := a.Response.(*raft.AppendEntriesResponse); ok && a.Error == nil && r.Success && reachesEnd(q) {
			n.join()
		}
		rpc.RespChan <- a
	case <-n.stop:
		rpc.Respond(nil, errRaftStopped)
	}
}

// meetLeader sees to it that whoever sends entries or a snapshot is followed.
func (n *Newcomer) meetLeader(cmd any) error {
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

// reachesEnd: with a success, the follower holds the end of the leader's log, and
// it is of the leader's term.
func reachesEnd(q *raft.AppendEntriesRequest) bool {
	if k := len(q.Entries); k > 0 {
		return k < wholeBelow && q.Entries[k-1].Term == q.Term
	}
	return q.PrevLogEntry > 0 && q.PrevLogTerm == q.Term
}

func (n *Newcomer) join() {
	if !n.CaughtUp.Load() && n.joined() == nil {
		n.Done()
	}
}

// Begin makes the node a newcomer again.
func (n *Newcomer) Begin() {
	n.mu.Lock()
	n.since, n.leader = time.Now(), ""
	n.mu.Unlock()
	n.CaughtUp.Store(false)
}

// IsQuiet: it listens to no leader yet.
func (n *Newcomer) IsQuiet() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return time.Since(n.since) < n.quiet
}

// Done lets everything through from now on.
func (n *Newcomer) Done() {
	if n.CaughtUp.CompareAndSwap(false, true) {
		n.log.Info("caught up, taking part from now on")
	}
}

func (n *Newcomer) pass(rpc raft.RPC) bool {
	select {
	case n.out <- rpc:
		return true
	case <-n.stop:
		return false
	}
}

// refuses says why the request must not reach Raft yet.
func (n *Newcomer) refuses(cmd any) error {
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
