package guard

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seqsvr/seqsvr/internal/notify"
)

// silentPeerWait is the longest delay before log entries are resent to an unresponsive peer.
const silentPeerWait = time.Second

// Contacts tracks which peers do not answer the leader's heartbeats.
type Contacts struct {
	Observer *raft.Observer
	// changed is signaled when a peer is no longer considered unresponsive.
	changed *notify.Signal

	mu   sync.Mutex
	lost map[raft.ServerID]time.Time
}

func NewContacts() *Contacts {
	c := &Contacts{changed: notify.NewSignal(), lost: map[raft.ServerID]time.Time{}}
	// Raft calls the filter for each observation, so no channel is needed.
	c.Observer = raft.NewObserver(nil, false, func(o *raft.Observation) bool {
		c.note(o)
		return false
	})
	return c
}

func (c *Contacts) note(o *raft.Observation) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch d := o.Data.(type) {
	case raft.PeerObservation:
		if d.Removed {
			delete(c.lost, d.Peer.ID)
			c.changed.Give()
		}
	case raft.RaftState: // this node gained or lost leadership, so forget which peers missed heartbeats
		clear(c.lost)
		c.changed.Give()
	}
}

// heartbeat records whether a peer answered a heartbeat of the current term. Raft's own
// notifications are unsuitable because they carry no term. A late failure from an old term could
// mark a healthy peer as unresponsive forever.
func (c *Contacts) heartbeat(id raft.ServerID, sent time.Time, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch _, lost := c.lost[id]; {
	case err != nil && !lost:
		c.lost[id] = sent
	case err == nil && lost:
		delete(c.lost, id)
		c.changed.Give()
	}
}

// Since returns how long a peer has failed to answer heartbeats, or 0 if it answers.
func (c *Contacts) Since(id raft.ServerID) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	at, ok := c.lost[id]
	if !ok {
		return 0
	}
	return max(time.Since(at), time.Millisecond)
}

// await blocks until an unresponsive peer answers a heartbeat, for at most silentPeerWait. It
// returns true if the caller should retry, and false on shutdown or if there was nothing to wait
// for.
func (c *Contacts) await(id raft.ServerID, until <-chan struct{}) bool {
	late := time.After(silentPeerWait)
	for waited := false; ; waited = true {
		news := c.changed.Wait()
		if c.Since(id) == 0 {
			return waited
		}
		select {
		case <-news:
		case <-late:
			return true
		case <-until:
			return false
		}
	}
}
