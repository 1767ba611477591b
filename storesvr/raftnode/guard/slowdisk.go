package guard

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seqsvr/seqsvr/storesvr/raftnode/logwriter"
)

// StuckShare limits a log write to 1/StuckShare of the Raft timeout. A leader whose write takes
// longer stops sending heartbeats if its followers are faster, so that one of them takes over.
const StuckShare = 2

// writeTimer records when the current log write began. At most one write is in progress.
type writeTimer struct{ since atomic.Pointer[time.Time] }

func (w *writeTimer) begin() (end func()) {
	now := time.Now()
	w.since.Store(&now)
	return func() { w.since.Store(nil) }
}

func (w *writeTimer) elapsed() time.Duration {
	if t := w.since.Load(); t != nil {
		return time.Since(*t)
	}
	return 0
}

// Transport stops a leader from sending heartbeats while its disk is stuck.
//
// Raft sends heartbeats independently of its log writes. A leader with a stuck disk would therefore
// stay leader without committing anything, and all AllocSvr leases would expire. Without
// heartbeats, the other stores elect a healthy leader in time.
type Transport struct {
	logwriter.Network
	Log *writeTimer
	Max time.Duration
	// FollowersWait reports whether the followers have finished the write that the leader of a
	// term is stuck in. Otherwise their disks are no better, and the leader keeps sending.
	FollowersWait func(term uint64) bool
	// Open tracks the open pipelines, so that a stopping node can close them.
	Open Pipelines
	// Contact tracks the unresponsive peers. Closing Leaving cancels all waits for those peers.
	Contact *Contacts
	Leaving <-chan struct{}
	// Leads reports whether this node is the leader in the given term.
	Leads func(term uint64) bool
	// Acks records the replies. Pipelined ones are left out: heartbeats are enough to
	// confirm leadership, and they do not wait for a follower's disk.
	Acks *logwriter.Acks
}

func (s *Transport) stuck(term uint64) error {
	if d := s.Log.elapsed(); d > s.Max && s.FollowersWait(term) {
		return fmt.Errorf("a write to the raft log has been pending for %v: another store should lead; check this one's disk", d.Round(time.Millisecond))
	}
	return nil
}

// AppendEntries sends entries or a heartbeat to a follower.
//
// After a failed attempt, Raft backs off for up to ten seconds, so a restarted follower would lag
// for that long. To avoid the backoff, this method does not return the failure. It waits until the
// follower answers a heartbeat, and then sends the entries again.
func (s *Transport) AppendEntries(id raft.ServerID, to raft.ServerAddress, q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) error {
	for {
		if err := errors.Join(s.deposed(q.Term), s.stuck(q.Term)); err != nil {
			return err
		}
		sent := time.Now()
		err := s.send(id, to, q, r)
		if logwriter.IsHeartbeat(q) && s.deposed(q.Term) == nil {
			s.Contact.heartbeat(id, sent, err)
		}
		if err == nil || logwriter.IsHeartbeat(q) || !s.Contact.await(id, s.Leaving) {
			return err
		}
	}
}

func (s *Transport) send(id raft.ServerID, to raft.ServerAddress, q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) error {
	sent := s.Acks.Mark()
	err := s.Network.AppendEntries(id, to, q, r)
	if err == nil && r.Success && r.Term == q.Term {
		s.Acks.Record(id, sent, q.Term)
	}
	return err
}

// AppendEntriesPipeline opens a pipeline that stops sending when the leader is deposed or its disk
// is stuck. Followers would otherwise treat its requests as heartbeats.
func (s *Transport) AppendEntriesPipeline(id raft.ServerID, to raft.ServerAddress) (raft.AppendPipeline, error) {
	p, err := s.Network.AppendEntriesPipeline(id, to)
	if err != nil {
		return nil, err
	}
	if !s.Open.add(p) {
		return nil, errors.Join(errRaftStopped, p.Close())
	}
	return &stuckPipeline{AppendPipeline: p, s: s}, nil
}

type stuckPipeline struct {
	raft.AppendPipeline
	s *Transport
}

func (p *stuckPipeline) AppendEntries(q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	if err := errors.Join(p.s.deposed(q.Term), p.s.stuck(q.Term)); err != nil {
		return nil, err
	}
	return p.AppendPipeline.AppendEntries(q, r)
}

// Close unregisters and closes the pipeline.
func (p *stuckPipeline) Close() error {
	p.s.Open.remove(p.AppendPipeline)
	return p.AppendPipeline.Close()
}
