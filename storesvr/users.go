package storesvr

import (
	"time"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

const confirmPoll = 10 * time.Millisecond

// followUsers passes each change of the replicated user list to the access guard.
func (n *Node) followUsers() {
	for {
		changed := n.changed.Wait()
		var poll <-chan time.Time
		if !n.learnUsers() {
			poll = time.After(confirmPoll)
		}
		select {
		case <-changed:
		case <-poll:
		case <-n.ctx.Done():
			return
		}
	}
}

// learnUsers passes the user list to the access guard, and reports whether the list is known to be
// current. The list may be outdated until the store has caught up with a leader.
func (n *Node) learnUsers() (confirmed bool) {
	guard := n.cfg.Guard
	before := guard.Ready() == nil
	confirmed = before || n.leader.Leading() != nil || n.group.CaughtUp()
	var users access.Users
	var bootstrapped bool
	var id string
	err := n.group.Read(func(st *state.State) {
		users, id, bootstrapped = st.Meta.Users, st.Meta.Genesis.ClusterID, len(st.Meta.Stores) > 0
	})
	if err != nil || !bootstrapped {
		return before
	}
	n.clusterID.Store(&id)
	if !confirmed {
		guard.Recall(users)
		return false
	}
	if guard.Replace(users); !before {
		n.changed.Give()
	}
	return true
}

// Guard returns Config.Guard, which authorizes calls to this node.
func (n *Node) Guard() *access.Guard { return n.cfg.Guard }

// ClusterID returns the cluster's ID. It returns "" before the store has bootstrapped or joined a
// Set, and always if Config.Guard is nil.
func (n *Node) ClusterID() string {
	if id := n.clusterID.Load(); id != nil {
		return *id
	}
	return ""
}
