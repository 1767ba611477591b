package leader

import (
	"context"
	"errors"
	"fmt"

	"github.com/google/uuid"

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
	return t.enableVersion(ctx, version, false)
}

// enableVersion raises the cluster version if all nodes support it. It normally needs a connected
// AllocSvr. The last argument waives that, for use while a compatible AllocSvr is connecting.
func (t *term) enableVersion(ctx context.Context, version uint32, arriving bool) error {
	if err := t.l.group.CheckMembersSupport(ctx, version); err != nil {
		return err
	}
	if err := t.requireVersion(version, arriving); err != nil {
		return err
	}
	_, err := t.l.group.Propose(ctx, state.SetVersion{Version: version})
	return err
}

// requireVersion checks that all AllocSvrs support the cluster version, and from then on rejects
// older AllocSvrs. Both happen under one lock, so that none can connect in between.
func (t *term) requireVersion(version uint32, arriving bool) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	var blocked error
	if err := t.l.group.Read(func(st *state.State) { blocked = t.checkSessionsSupport(&st.Meta, version, arriving) }); err != nil {
		return err
	}
	if blocked == nil {
		t.minVersion = version
	}
	return blocked
}

func (t *term) checkSessionsSupport(m *state.Meta, version uint32, arriving bool) error {
	switch {
	case len(t.greeting) > 0:
		return errors.New("an AllocSvr is connecting")
	case len(m.Sessions) == 0 && len(m.Ranges) > 0 && !arriving:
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

// enableForFirstSession enables the newest cluster version when the first AllocSvr of a new cluster
// connects. If that fails, the version is enabled later, as after an upgrade.
func (t *term) enableForFirstSession(ctx context.Context, h *seqpb.Hello) {
	first := false
	_ = t.l.group.Read(func(st *state.State) {
		first = st.NextSession == 0 && st.ClusterVersion() < state.MaxVersion && len(st.Published.Sets) <= 1
	})
	if first && h.MaxVersion >= state.MaxVersion {
		_ = t.enableVersion(ctx, state.MaxVersion, true)
	}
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
// duration must come last, because its presence marks the upgrade as complete. Enabling cluster
// version 2 is safe, because every binary that can convert format 1 supports it.
func (l *Leader) completeFormat1() []state.Command {
	return []state.Command{state.SetVersion{Version: 2}, state.SetKey{Key: uuid.NewString()}, state.SetLease{TTL: l.cfg.LeaseTTL}}
}
