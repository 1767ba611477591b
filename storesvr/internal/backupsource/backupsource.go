// Package backupsource declares the optional methods of a backup.Source. That interface is released
// and cannot gain methods, so package backup finds these by type assertion. A source that lacks one
// still works, but its backups lose a safeguard: check each real source at compile time.
package backupsource

import (
	"context"

	"github.com/seqsvr/seqsvr/storesvr/raftnode"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// Measured is a source that knows how far its counters have grown; see raftnode.Group.Coverage.
type Measured interface {
	Coverage(begin bool) (c state.Coverage, open bool)
}

// Replica is a source that knows its applied index.
type Replica interface {
	Status() raftnode.Status
}

// Follower is a source that can lag behind its leader.
type Follower interface {
	// AwaitCurrent returns nil once the source has everything that the leader had at the call.
	AwaitCurrent(context.Context) error
}
