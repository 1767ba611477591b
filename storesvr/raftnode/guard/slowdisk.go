package guard

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// StuckShare of the Raft timeout is how long a write to the log may take before
// a leader falls silent.
const StuckShare = 2

// writing has when the write of entries that is under way began. Raft writes them
// in its main loop, so there is one at most.
type writing struct{ since atomic.Pointer[time.Time] }

func (w *writing) begin() (end func()) {
	now := time.Now()
	w.since.Store(&now)
	return func() { w.since.Store(nil) }
}

// lasts is how long it has been going on; 0 when nothing is being written.
func (w *writing) lasts() time.Duration {
	if t := w.since.Load(); t != nil {
		return time.Since(*t)
	}
	return 0
}

// Transport makes a leader whose disk is stuck fall silent.
//
// Raft writes to its log in the loop that also verifies leadership and steps down,
// but sends heartbeats from elsewhere: with a write that takes seconds it would
// stay the leader and acknowledge nothing, until the leases of all owners have run
// out. Without its heartbeats the others elect one whose disk works, within the leases.
type Transport struct {
	raft.Transport
	Log *writing
	Max time.Duration
	// Open are the pipelines, for closePipelines.
	Open Pipelines
	// Contact knows who does not answer, until leaving is closed.
	Contact *Contacts
	Leaving <-chan struct{}
	// Leads reports whether this node is the leader of a term. If it is nil, terms are not checked.
	Leads func(term uint64) bool
}

// stuck is why a leader sends no heartbeats.
func (s *Transport) stuck() error {
	if d := s.Log.lasts(); d > s.Max {
		return fmt.Errorf("a write to the raft log has been pending for %v: another store should lead; check this one's disk", d.Round(time.Millisecond))
	}
	return nil
}

// AppendEntries sends what a leader has for a follower, heartbeats too.
//
// Of a follower that fails Raft waits longer after each try, up to ten seconds, and nothing
// ends that wait: a store that was down for so long would lag behind for as long again. Its
// heartbeats go on. So entries wait here until one is answered, and count as one try.
func (s *Transport) AppendEntries(id raft.ServerID, to raft.ServerAddress, q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) error {
	for {
		if err := errors.Join(s.deposed(q.Term), s.stuck()); err != nil {
			return err
		}
		sent := time.Now()
		err := s.Transport.AppendEntries(id, to, q, r)
		if isHeartbeat(q) && s.deposed(q.Term) == nil {
			s.Contact.heartbeat(id, sent, err)
		}
		if err == nil || isHeartbeat(q) || !s.Contact.await(id, s.Leaving) {
			return err
		}
	}
}

// isHeartbeat says of a request what Raft's own transport does.
func isHeartbeat(q *raft.AppendEntriesRequest) bool {
	return q.PrevLogEntry == 0 && q.PrevLogTerm == 0 && len(q.Entries) == 0 && q.LeaderCommitIndex == 0
}

// AppendEntriesPipeline does the same without waiting for answers; an idle one
// serves as a heartbeat too.
func (s *Transport) AppendEntriesPipeline(id raft.ServerID, to raft.ServerAddress) (raft.AppendPipeline, error) {
	p, err := s.Transport.AppendEntriesPipeline(id, to)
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
	if err := errors.Join(p.s.deposed(q.Term), p.s.stuck()); err != nil {
		return nil, err
	}
	return p.AppendPipeline.AppendEntries(q, r)
}

// Close forgets it, too.
func (p *stuckPipeline) Close() error {
	p.s.Open.remove(p.AppendPipeline)
	return p.AppendPipeline.Close()
}

// RequestPreVote passes on; embedding the interface hides it.
func (s *Transport) RequestPreVote(id raft.ServerID, to raft.ServerAddress, q *raft.RequestPreVoteRequest, r *raft.RequestPreVoteResponse) error {
	pv, ok := s.Transport.(raft.WithPreVote)
	if !ok {
		return errors.New("the transport has no pre-vote")
	}
	return pv.RequestPreVote(id, to, q, r)
}

// Close passes on too.
func (s *Transport) Close() error { return CloseTransport(s.Transport) }

func CloseTransport(tr raft.Transport) error {
	if c, ok := tr.(raft.WithClose); ok {
		return c.Close()
	}
	return nil
}
