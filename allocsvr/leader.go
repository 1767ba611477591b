package allocsvr

import (
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/allocsvr/arena"
	"github.com/seqsvr/seqsvr/allocsvr/evict"
	"github.com/seqsvr/seqsvr/allocsvr/issue"
	"github.com/seqsvr/seqsvr/allocsvr/sections"
	"github.com/seqsvr/seqsvr/allocsvr/storelink"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/router"
)

// leader implements storelink.Handler: it handles messages from the stores' Raft leader. Only the
// session goroutine uses it.
type leader struct {
	*Server
	// The session that the previous process left in the arena. Cleared once that session is resumed
	// or discarded.
	previous arena.Identity
	// outdated is true from when the arena is found to be stale until it is replaced.
	outdated bool
}

var _ storelink.Handler = (*leader)(nil)

// Welcomed implements storelink.Handler.
func (l *leader) Welcomed(w *seqpb.Welcome) error {
	l.claim.cancel()
	id := arena.Identity{ClusterID: w.ClusterId, BootstrapID: w.Founding, Session: terms.SessionID(w.Session), Incarnation: terms.Incarnation(w.Incarnation), Pass: string(w.Pass)}
	spaces, err := status.ParseSpaces(w.Spaces)
	if err != nil {
		return err
	}
	if len(spaces) == 0 {
		return errors.New("the leader's welcome message lists no spaces")
	}
	for _, name := range terms.DroppedNames(spaces) {
		if _, listed := l.cfg.Spaces[name]; listed {
			l.log.Warn("the configuration has settings for a dropped space: remove them", zap.String("space", name))
		}
	}
	if err := l.cfg.checkSpaces(spaces); err != nil {
		l.fail(err)
		return err
	}
	// Set the cluster ID first. Request handlers read it, and they can run as soon as the user list
	// is loaded.
	l.clusterID.Store(&w.ClusterId)
	if err := l.updateUsers(w.Users, true); err != nil {
		return err
	}
	if now := l.serving.Load(); now != nil && !now.Lost() && now.Session() == id.Session {
		return l.arena.Adopt(id.Incarnation)
	}
	l.serving.Load().close()
	l.window.SetSpaces(l.cfg.windowsOf(spaces))
	if prev := l.previous; w.Resumed && prev.Session == id.Session {
		if err := l.arena.Matches(w.Sections, spaces); err != nil {
			l.fail(err)
			return err
		}
		if err := l.arena.Adopt(id.Incarnation); err != nil {
			return err
		}
		l.log.Info("session resumed, no number is lost", zap.Uint64("session", w.Session), zap.Uint32("incarnation", w.Incarnation))
	} else {
		if prev.Session != 0 {
			l.log.Warn("session not resumed, starting empty", zap.Uint64("session", uint64(prev.Session)), zap.String("reason", w.NotResumed))
		}
		if err := l.setAside(); err != nil {
			return err
		}
		if err := l.arena.Reset(id, w.Sections, spaces); err != nil {
			return err
		}
	}
	l.previous = arena.Identity{}
	next := &serving{cfg: &l.cfg, hub: l.hub, Table: sections.New(sections.Config{
		ClusterID: w.ClusterId, Set: w.Set, Session: id.Session, Pass: w.Pass, Spaces: spaces, Sections: w.Sections, Addr: l.cfg.Addr,
		Arena: l.arena, Queue: l.queue, Window: l.window, Routes: l.hub, Steps: l.cfg.stepsOf, DialPeer: l.cfg.DialPeer,
		Resident: l.cfg.isResident, ReadGranted: l.session.ReadGranted,
		Count: &l.sectionCounters, Logger: l.log, Changed: l.notifyChange, Abandon: l.session.Abandon,
		OutOfTime: l.outOfTime, Bugs: l.cfg.Bugs,
	})}
	next.evicter = evict.Start(evict.Config{
		Window: l.window,
		Arena:  l.arena, Table: next.Table, Queue: l.queue, IdleAfter: l.cfg.IdleAfter, HighWater: l.cfg.ArenaHighWater, Crowded: &l.issueCounters.Crowded, Returning: &l.sectionCounters.Returning,
	})
	makeRoom := next.evicter.MakeRoom
	if l.cfg.ArenaHighWater < 0 {
		makeRoom = nil
	}
	next.issuer = issue.New(issue.Config{
		Arena: l.arena, Table: next.Table, Window: l.window, Store: l.session, MakeRoom: makeRoom,
		MaxInFlight: l.cfg.MaxInFlight, MaxWait: l.cfg.MaxWait,
		News: l.changes.Wait, Settled: l.settled.Wait, Stopping: l.dying, Leaving: l.leaving.Load, Jitter: l.cfg.Jitter, Count: &l.issueCounters,
	})
	l.serving.Store(next)
	l.notifyChange()
	return nil
}

// Admitted implements storelink.Handler.
func (l *leader) Admitted(users []byte) {
	if err := l.updateUsers(users, false); err != nil {
		l.log.Error("user list rejected; the previous one stays in effect", zap.Error(err))
	}
}

// Directed implements storelink.Handler. It applies the leader's list of this node's sections.
func (l *leader) Directed(d *seqpb.Directive) {
	if sv := l.serving.Load(); sv != nil {
		sv.Directed(d)
	}
}

// Held implements storelink.Handler. It receives keys that still have reserved numbers in the
// stores; see sections.Table.Held.
func (l *leader) Held(refs []*seqpb.KeyRef) {
	keys := make([]terms.Key, len(refs))
	for i, k := range refs {
		keys[i] = terms.Key{Space: terms.SpaceID(k.Space), Hi: k.Hi, Lo: k.Lo}
	}
	if sv := l.serving.Load(); sv != nil {
		sv.Held(keys)
	}
}

// Routed implements storelink.Handler.
func (l *leader) Routed(pb *seqpb.RouteTable) error {
	d, err := router.ParseDelta(pb)
	if err == nil {
		err = l.hub.Merge(d)
	}
	if foreign, ok := errors.AsType[*router.ForeignError](err); ok && d.Cluster == l.cfg.Cluster {
		// The leader's route table has the right cluster name but conflicts with ours. The cluster
		// must have been recreated, so replace our table.
		var t *router.Table
		if t, err = router.FromDelta(d); err == nil {
			l.log.Warn("route table of another cluster replaced", zap.Error(foreign))
			l.hub.Replace(t)
		}
	}
	if err != nil {
		return err
	}
	if sv := l.serving.Load(); sv != nil {
		sv.RoutedWith(d.Spaces)
	}
	l.notifyChange()
	return nil
}

// Lost implements storelink.Handler.
func (l *leader) Lost(reason string) {
	if sv := l.serving.Load(); sv != nil {
		sv.Lose()
	}
	l.notifyChange()
}

const staleArenaMessage = "the arena is a stale copy and is not used: this node starts empty, and numbers that it may have issued are declared as gaps"

// Outdated implements storelink.Handler. The arena is a stale copy, so Outdated stops serving and
// renames the file at once. Otherwise a restarted process could resume from it.
func (l *leader) Outdated(reason string) {
	l.log.Error(staleArenaMessage, zap.String("reason", reason))
	l.outdated = true
	l.serving.Load().close()
	if err := l.setAside(); err != nil {
		l.log.Warn("the stale arena could not be set aside; retrying before this node serves", zap.Error(err))
	}
}

// Outlived implements storelink.Handler. It returns an error if the stores were recreated from
// scratch while the arena still holds keys. Those counters may be the only record of the issued
// numbers, so only an operator may discard them.
func (l *leader) Outlived(ids string) error {
	keys := l.arena.Keys()
	if keys == 0 {
		return nil
	}
	return fmt.Errorf("the arena %s has %d keys from an earlier bootstrap of this set; its stores now have bootstrap "+
		"ID %s: if the old cluster still exists, correct the stores setting; if it lost its data, keep that file, follow %s, "+
		"and start this node again; only to give up its counters for a new cluster, remove that file",
		l.arena.Name(), keys, ids, status.RecoveryRunbook)
}

// setAside preserves a stale arena for diagnosis before an empty arena replaces it.
func (l *leader) setAside() error {
	if !l.outdated {
		return nil
	}
	name, err := l.arena.SetAside()
	if err != nil {
		return err
	}
	l.outdated = false
	l.log.Warn("the stale arena was set aside; remove it when it is no longer needed for diagnosis", zap.String("file", name))
	return nil
}

// Ended implements storelink.Handler.
func (l *leader) Ended() {
	if sv := l.serving.Load(); sv != nil {
		sv.Lose()
	}
	l.endOnce.Do(func() { close(l.ended) })
	l.notifyChange()
}

// Refused implements storelink.Handler.
func (l *leader) Refused(err *storelink.RefusedError) {
	l.claim.cancel()
	l.fail(err)
}

// Renewed implements storelink.Handler.
func (l *leader) Renewed() { l.notifyChange() }

// Load implements storelink.Handler.
func (l *leader) Load(hb *seqpb.Heartbeat) {
	hb.Report, hb.Stopping = l.currentReport(), l.stopBegun.Load()
	sv := l.serving.Load()
	if sv == nil || sv.Lost() {
		return
	}
	sv.Stage().Sweep()
	hb.LastEpoch = sv.lastEpochs()
	l.load.sample(hb, l.arena, sv, l.sectionCounters.Exact.Load())
	hb.StoreMs = float64(l.queue.Stats().Took) / float64(time.Millisecond)
	hb.Steps = sv.spaceReports()
}

// fail records an error that needs an operator's attention. If the node is not serving, the first
// such error is also sent to the Server.Failed channel.
func (l *leader) fail(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.failure == nil || l.failure.Error() != err.Error() {
		l.log.Error("this node cannot serve in its current state", zap.Error(err))
	}
	l.failure = err
	if sv := l.serving.Load(); sv != nil && !sv.Lost() && l.session.Alive() {
		return // The node can keep serving until its lease expires.
	}
	select {
	case l.failed <- err:
	default:
	}
}
