package raftnode

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/raftnet"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// ClusterVersion is the Set's cluster version, as far as this node has applied the log.
func (g *Group) ClusterVersion() uint32 {
	g.fsm.mu.RLock()
	defer g.fsm.mu.RUnlock()
	return g.fsm.st.ClusterVersion()
}

// walVersion is the cluster version from which a store writes its log through raft.wal. An older
// Set refuses this binary, and the store's old release, which does not know the file, must then start again.
const walVersion = 10

// These bound the pause before a store tries again to create raft.wal.
const (
	walRetryMin = time.Second
	walRetryMax = time.Minute
)

// enableWAL waits for walVersion, and then switches the log. It follows the state instead of the
// commands, because a snapshot can bring the version too. It runs beside the state machine, so that
// no commit waits while the file is created.
func (g *Group) enableWAL() {
	if g.st.EnableWAL == nil {
		return
	}
	if !g.cfg.Changed.Until(g.leaving, func() bool { return g.ClusterVersion() >= walVersion }) {
		return
	}
	// All stores get here at the same moment, so failing for lack of room would stop the whole Set.
	for pause := walRetryMin; ; pause = min(2*pause, walRetryMax) {
		err := g.st.EnableWAL()
		if !errors.Is(err, syscall.ENOSPC) && !errors.Is(err, syscall.EDQUOT) {
			if err != nil {
				g.fail(err)
			}
			return
		}
		g.log.Warn("the disk has no room for raft.wal, so writes are slower until you free some space", zap.Error(err))
		if !notify.PauseUnless(g.leaving, pause) {
			return
		}
	}
}

// checkEnabled rejects a command that needs a higher cluster version than the Set has, because some
// node might not understand it.
func (g *Group) checkEnabled(cmd state.Command, needed uint32) error {
	enabled := g.ClusterVersion()
	if needed <= max(1, enabled) {
		return nil
	}
	switch cmd.(type) {
	case state.SetVersion, state.Genesis:
		return nil
	}
	return status.Invalidf("this operation needs cluster version %d, and set %q is at version %d: finish upgrading all nodes first", needed, g.cfg.Set, enabled)
}

// CheckMembersSupport asks every other member, voter or not, whether it understands a cluster version.
func (g *Group) CheckMembersSupport(ctx context.Context, version uint32) error {
	return g.await(ctx, func() error {
		for _, s := range g.host.others(g.servers()) {
			if g.contact.Since(s.ID) > 0 {
				return fmt.Errorf("store %s does not answer heartbeats", s.ID)
			}
			p, err := g.host.handshake(s)
			if err != nil {
				return fmt.Errorf("store %s is unreachable", s.ID)
			}
			if err := checkSupport(&p, version); err != nil {
				return err
			}
		}
		return nil
	})
}

func checkSupport(p *raftnet.Preamble, version uint32) error {
	return status.CheckVersion("store "+p.Node, p.MaxVersion, version)
}
