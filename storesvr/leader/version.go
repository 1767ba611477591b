package leader

import (
	"context"
	"errors"
	"fmt"
	"uuid"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/raftnode"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// EnableVersion raises the Set's cluster version if all its AllocSvrs and stores
// support it. Otherwise the error names the first node that does not.
func (l *Leader) EnableVersion(ctx context.Context, version uint32) error {
	t := l.acting()
	if t == nil {
		return raftnode.ErrNotLeader
	}
	if err := l.group.CheckMembersSupport(ctx, version); err != nil {
		return err
	}
	if err := t.requireVersion(version); err != nil {
		return err
	}
	_, err := l.group.Propose(ctx, state.SetVersion{Version: version})
	return err
}

// requireVersion checks that all AllocSvrs support the cluster version, and from then on rejects
// older AllocSvrs. Both happen under one lock, so that none can connect in between.
func (t *term) requireVersion(version uint32) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	var blocked error
	if err := t.l.group.Read(func(st *state.State) { blocked = t.checkSessionsSupport(&st.Meta, version) }); err != nil {
		return err
	}
	if blocked == nil {
		t.minVersion = version
	}
	return blocked
}

func (t *term) checkSessionsSupport(m *state.Meta, version uint32) error {
	switch {
	case len(t.greeting) > 0:
		return errors.New("an AllocSvr is connecting")
	case len(m.Sessions) == 0 && len(m.Ranges) > 0:
		// With no AllocSvr connected, the leader cannot tell whether they have been upgraded.
		return errors.New("no AllocSvr is connected")
	}
	for _, ses := range liveSessions(m) {
		st := t.streams[ses.ID]
		if st == nil {
			return fmt.Errorf("AllocSvr %s is not connected", ses.Node)
		}
		if err := status.CheckVersion("AllocSvr "+ses.Node, st.maxVersion, version); err != nil {
			return err
		}
	}
	return nil
}

func (st *stream) versionNews() *seqpb.SessionDown {
	version := st.term.l.group.ClusterVersion()
	if version == st.toldVersion {
		return nil
	}
	st.toldVersion = version
	return &seqpb.SessionDown{ClusterVersion: version}
}

// completeFormat1 returns commands that add the settings that storage format 1 lacked. The lease
// duration must come last, because its presence marks the upgrade as complete.
func (l *Leader) completeFormat1() []state.Command {
	return []state.Command{state.SetKey{Key: uuid.New().String()}, state.SetLease{TTL: l.cfg.LeaseTTL}}
}
