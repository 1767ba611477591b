package cluster

import (
	"context"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// AwaitUsers waits until every running node enforces the latest change to the users. The call that
// makes a change returns once it is committed, and each node, even the leader, learns of it afterwards.
func (c *Cluster) AwaitUsers(t T) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for {
		latest, enforced := c.userVersions()
		if slices.Min(enforced) == latest {
			return
		}
		if !notify.Pause(ctx, readyPoll) {
			t.Fatal("the user list has version ", latest, ", but the nodes enforce ", enforced)
		}
	}
}

// userVersions returns the version of the newest stored user list, and of the list that each running node enforces.
func (c *Cluster) userVersions() (latest uint64, enforced []uint64) {
	for _, m := range c.stores {
		if m.running {
			_ = m.node.Inspect(func(_ uint64, st *state.State) { latest = max(latest, st.Meta.Users.Version) })
			enforced = append(enforced, m.node.Guard().Users().Version)
		}
	}
	for _, m := range c.allocs {
		if m.running {
			enforced = append(enforced, m.node.Guard().Users().Version)
		}
	}
	return latest, enforced
}
