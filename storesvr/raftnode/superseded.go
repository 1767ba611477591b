package raftnode

import (
	"errors"
	"fmt"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/storesvr/disk"
)

// ErrRefused is wrapped by the error of a node that is not allowed to be a member of its Set.
var ErrRefused = errors.New("this node is refused")

// ErrSuperseded is the failure of a store whose Set was recovered without it.
var ErrSuperseded = fmt.Errorf("%w: its Set was recovered without it, so its data is out of date: "+
	"move its data directory aside, and let it join the recovered Set as a new member", ErrRefused)

// StopIfSuperseded takes the bootstrap ID that another store has reported for a Set. If that is this store's Set, and the
// ID is from a later recovery, the store fails with ErrSuperseded, which it also returns. It then never starts again.
func (g *Group) StopIfSuperseded(clusterID, set, bootstrapID string) error {
	if !status.Recovered(bootstrapID) { // This spares the usual call the lock, which a handshake can hold during a write.
		return nil
	}
	g.host.mu.Lock()
	defer g.host.mu.Unlock()
	return g.host.stopIfSuperseded(clusterID, set, bootstrapID)
}

// stopIfSuperseded needs h.mu. It reads the identity, because the state lacks both IDs until the store has applied its log.
func (h *host) stopIfSuperseded(clusterID, set, bootstrapID string) error {
	own := h.st.Identity.Identity()
	if clusterID != own.ClusterID || set != h.cfg.Set || !status.Supersedes(bootstrapID, own.BootstrapID) || h.cfg.Bugs.IgnoreRecoveries {
		return nil
	}
	if !h.left && own.SupersededBy == "" {
		if err := h.st.Identity.SaveIdentity(func(id *disk.Identity) { id.SupersededBy = bootstrapID }); err != nil {
			h.log.Error("the data directory could not be marked as out of date: do not start this store again", zap.Error(err))
		}
	}
	h.fail(ErrSuperseded)
	return ErrSuperseded
}

// Identity returns what the data directory records about this store.
func (g *Group) Identity() disk.Identity { return g.st.Identity.Identity() }
