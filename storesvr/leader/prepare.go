package leader

import (
	"maps"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/storesvr/raftnode"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// prepare waits until all committed Raft entries are applied, and then bootstraps the Set if
// needed. It raises an older Set to state.MinVersion, so that no term serves below it.
func (t *term) prepare() bool {
	l := t.l
	if err := l.group.CatchUp(t.ctx); err != nil {
		if t.ctx.Err() == nil {
			t.log.Warn("catching up failed", zap.Error(err))
		}
		return false
	}
	var bootstrapped, interrupted, converted, open, outdated bool
	var stores map[string]state.StoreNode
	if err := l.group.Read(func(st *state.State) {
		bootstrapped, stores = st.Meta.Genesis.Sections != 0, maps.Clone(st.Meta.Stores)
		converted = bootstrapped && st.Lease == 0
		interrupted = bootstrapped && !converted && len(stores) == 0
		outdated = bootstrapped && st.ClusterVersion() < state.MinVersion
		open = bootstrapped && st.Closed == ""
	}); err != nil {
		return false
	}
	var newer string
	if open && !interrupted {
		var ok bool
		if newer, ok = t.awaitBackups(); !ok {
			return false
		}
	}
	var todo []state.Command
	if !bootstrapped || interrupted {
		var err error
		if todo, err = t.bootstrap(t.ctx, t.log); err != nil {
			if t.ctx.Err() == nil {
				t.log.Warn("the set could not be bootstrapped", zap.Error(err))
			}
			return false
		}
	}
	if interrupted {
		todo = todo[1:] // an earlier, interrupted bootstrap already committed the first command
	}
	if converted {
		todo = l.completeFormat1()
	}
	if outdated {
		// This cannot fail on any replica, because raftnode connects only to stores that support the version.
		// The first Set does not wait for the others, because replacing a lost Set needs the directory.
		todo = slices.Insert(todo, 0, state.Command(state.SetVersion{Version: state.MinVersion}))
	}
	if newer != "" {
		t.log.Error("the set is closed", zap.String("reason", newer))
		todo = append(todo, state.Close{Reason: newer})
	}
	// Register the stores last. A later leader that finds none registered then knows that the
	// bootstrap was interrupted.
	todo = append(todo, l.registrations(stores)...)
	for _, c := range todo {
		rep, err := l.group.Propose(t.ctx, c)
		if err != nil || rep.Refusal != state.OK {
			t.log.Warn("bootstrap command failed", zap.Uint8("refusal", uint8(rep.Refusal)), zap.Error(err))
			return false
		}
	}
	if bootstrapped && !interrupted && !l.group.Verified() {
		if !t.awaitEvidence() {
			return false
		}
		if err := l.cfg.AskOtherSets(t.ctx, t.log); err != nil {
			t.log.Warn("not serving, because another Set knows more than this one", zap.Error(err))
			return false
		}
	}
	if err := t.markStopped(); err != nil {
		t.log.Warn("the sessions of stopped nodes could not be marked", zap.Error(err))
		return false
	}
	l.group.MarkVerified()
	return true
}

const (
	backupsPoll = 20 * time.Millisecond
	// backupsPatience is how long a leader waits for the backups before it logs that.
	backupsPatience = 5 * time.Second
)

// awaitBackups returns why the Set must close if a backup is newer than its data, and otherwise "". It returns
// false if the term ends before that is known.
func (t *term) awaitBackups() (newer string, ok bool) {
	defer t.waits.Store(nil)
	for began, told := time.Now(), false; ; {
		newer, whyUnknown := t.l.cfg.NewerBackup()
		if whyUnknown == "" {
			return newer, true
		}
		t.waits.Store(&whyUnknown)
		if !told && time.Since(began) >= backupsPatience {
			told = true
			t.log.Warn("waiting for the backups", zap.String("why", whyUnknown))
		}
		if !notify.Pause(t.ctx, backupsPoll) {
			return "", false
		}
	}
}

// registrations returns the commands that record this store's addresses, and add the configured
// peers that are not registered yet. Such a peer votes, but its node is not ready until it is
// registered. A store that was removed no longer votes, so it stays out.
func (l *Leader) registrations(registered map[string]state.StoreNode) []state.Command {
	var todo []state.Command
	members := l.group.Members()
	for _, peer := range l.cfg.Peers {
		_, known := registered[peer.ID]
		votes := slices.ContainsFunc(members, func(m raftnode.Member) bool { return m.ID == peer.ID && m.Voter })
		if votes && !known && peer.ID != l.cfg.Self.ID {
			todo = append(todo, state.PutStore{Node: peer})
		}
	}
	if registered[l.cfg.Self.ID] != l.cfg.Self {
		todo = append(todo, state.PutStore{Node: l.cfg.Self})
	}
	return todo
}
