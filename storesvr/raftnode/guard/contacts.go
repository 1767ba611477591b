package guard

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seqsvr/seqsvr/internal/notify"
)

// newsWait is how long entries wait for a silent peer before they are sent again anyway.
const newsWait = time.Second

// Contacts knows which peers do not answer the leader's heartbeats.
type Contacts struct {
	events   chan raft.Observation
	Observer *raft.Observer
	// news is given when lost has changed.
	news *notify.Signal

	mu   sync.Mutex
	lost map[raft.ServerID]time.Time
}

func NewContacts() *Contacts {
	c := &Contacts{events: make(chan raft.Observation, 64), news: notify.NewSignal(), lost: map[raft.ServerID]time.Time{}}
	c.Observer = raft.NewObserver(c.events, false, func(o *raft.Observation) bool {
		switch o.Data.(type) {
		case raft.RaftState, raft.PeerObservation:
			return true
		}
		return false
	})
	return c
}

func (c *Contacts) Run(until <-chan struct{}) {
	for {
		select {
		case <-until:
			return
		case o := <-c.events:
			c.note(o)
		}
	}
}

func (c *Contacts) note(o raft.Observation) {
	defer c.news.Give()
	c.mu.Lock()
	defer c.mu.Unlock()
	switch d := o.Data.(type) {
	case raft.PeerObservation:
		if d.Removed {
			delete(c.lost, d.Peer.ID)
		}
	case raft.RaftState: // a new leader knows nothing yet
		clear(c.lost)
	}
}

// heartbeat records the outcome of a heartbeat of the current term. Raft's own
// observations carry no term, so a late failure could mark a healthy peer for good.
func (c *Contacts) heartbeat(id raft.ServerID, sent time.Time, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch _, lost := c.lost[id]; {
	case err != nil && !lost:
		c.lost[id] = sent
	case err == nil && lost:
		delete(c.lost, id)
		c.news.Give()
	}
}

// Since is for how long a peer has not answered; 0 if it does.
func (c *Contacts) Since(id raft.ServerID) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	at, ok := c.lost[id]
	if !ok {
		return 0
	}
	return max(time.Since(at), time.Millisecond)
}

// await waits for a peer that does not answer heartbeats, until it may be worth a try.
// false: it is not known to be such a one, or this node leads no more.
func (c *Contacts) await(id raft.ServerID, until <-chan struct{}) bool {
	late := time.NewTimer(newsWait)
	defer late.Stop()
	for waited := false; ; waited = true {
		news := c.news.Wait()
		if c.Since(id) == 0 {
			return waited
		}
		select {
		case <-news:
		case <-late.C:
			return true
		case <-until:
			return false
		}
	}
}
