package raftnode

import (
	"errors"
	"fmt"
	"math"

	"github.com/hashicorp/raft"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
	"github.com/seqsvr/seqsvr/storesvr/disk/raftlog"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/durable"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/guard"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/logwriter"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/raftnet"
)

// Start starts a node on new or existing storage, and takes ownership of the storage. On an error,
// it closes the storage and the transport.
func Start(cfg Config, st durable.Storage, tr logwriter.Network) (*Group, error) {
	g := &Group{
		calls: calls{cfg: cfg, inFlight: notify.NewInFlight(), leaving: make(chan struct{}), failure: notify.NewFailure(), contact: guard.NewContacts(), acks: logwriter.NewAcks()},
		st:    st, log: cfg.Logger, leadership: make(chan bool, 16),
	}
	g.admit = g.admitEntry
	g.wantHeartbeats, g.verifyTurn = make(chan struct{}, 1), make(chan struct{}, 1)
	g.compared = newComparison(g)
	g.host = &host{Group: g, existingMembers: map[string]string{}, reportedAddrs: map[string]string{}, markedVerified: make(chan struct{})}
	if err := g.start(tr); err != nil {
		return nil, errors.Join(err, tr.Close(), st.Close())
	}
	return g, nil
}

func (g *Group) start(tr logwriter.Network) error {
	if g.st.Identity.Identity().SupersededBy != "" {
		return ErrSuperseded
	}
	g.fsm = &fsm{
		keys: g.st.Keys, identity: g.st.Identity, bugs: g.cfg.Bugs, log: g.log,
		want:    g.cfg.Identity(),
		fail:    g.fail,
		changed: g.cfg.Changed.Give,
		compare: g.compared.mark,
		leaving: g.leaving,
	}
	if err := g.fsm.load(); err != nil {
		return err
	}
	if err := g.catchUp(); err != nil {
		return err
	}
	if err := g.host.newGeneration(); err != nil {
		return err
	}
	g.introducer, _ = tr.(raftnet.Introducer)
	g.logs = &guard.Log{LogStore: g.st.Log, Fail: g.fail, Applied: g.fsm.appliedIndex}
	g.logs.Watermark, _ = g.st.Log.(guard.Watermark)
	g.logs.Commit = g.commitIndex
	g.fsm.fit, g.fsm.sized, g.fsm.pace = g.logs.Fit, g.spaceSnapshots, g.paceSnapshot
	peers := &guard.Transport{Network: tr, Log: &g.logs.Writing, Max: g.cfg.Timeout / guard.StuckShare, Contact: g.contact, Leaving: g.leaving, Leads: g.leadsTerm, Acks: g.acks}
	peers.FollowersWait = func(term uint64) bool { return g.writer.Followers.AreWaiting(term, g.servers(), peers.Max) }
	g.pipelines = &peers.Open
	g.newcomer = guard.NewNewcomer(peers, quietTimeouts*g.cfg.Timeout, g.log, g.term, g.join, g.host.follow)
	snaps := &guard.Snapshots{SnapshotStore: g.st.Snapshots, Applied: g.raftApplied, Arriving: &g.newcomer.Arriving}
	if g.st.Identity.Identity().Joined {
		g.newcomer.CaughtUp.Store(true)
	}
	stable := &guard.Stable{StableStore: g.st.Stable, Fail: g.fail}
	var err error
	if g.writer, err = g.newWriter(stable); err != nil {
		return errors.Join(err, g.newcomer.Close())
	}
	g.transport = logwriter.NewTransport(g.newcomer, g.writer, g.cfg.Bugs.CountUnwrittenEntries)
	if g.raft, err = newRaft(g.raftConfig(), g.fsm, pacedLog{g.writer, g}, g.writer, snaps, g.transport); err != nil {
		// Prefer the recorded storage error, because Raft's error has lost its type.
		if cause := g.failure.Err(); cause != nil {
			err = fmt.Errorf("start raft: %w", cause)
		}
		return errors.Join(err, g.transport.Close())
	}
	g.logs.Running.Store(true)
	stable.Running.Store(true)
	g.raft.RegisterObserver(g.contact.Observer)
	g.wg.Go(g.watch)
	g.wg.Go(g.writer.Run)
	g.wg.Go(g.sendHeartbeats)
	g.wg.Go(g.adaptElectionTimeout)
	g.wg.Go(g.watchLeader)
	if g.introducer != nil {
		g.introducer.SetHost(g.host)
	}
	g.wg.Go(g.host.runPeerExchange)
	g.wg.Go(g.announceVerified)
	g.wg.Go(g.compared.run)
	g.wg.Go(g.compactByBytes)
	g.wg.Go(g.enableWAL)
	return nil
}

func (g *Group) newWriter(stable raft.StableStore) (*logwriter.Writer, error) {
	stage := g.st.Stage
	if stage == nil {
		stage = stable.SetUint64
	}
	return logwriter.New(logwriter.Config{
		Log: g.logs, Stable: stable, Stage: stage, Leads: g.leadsTerm, Members: g.servers,
		Voting: func() { g.votes.Add(1) }, VoteTook: g.noteVoteTime,
		Follows: func() bool { return g.logs.Running.Load() && g.raft.State() == raft.Follower },
	})
}

// raftApplied returns the index of the last applied log entry. Once Raft is running, its internal
// entries count too.
func (g *Group) raftApplied() uint64 {
	applied := g.fsm.appliedIndex()
	if g.logs.Running.Load() {
		applied = max(applied, g.raft.AppliedIndex())
	}
	return applied
}

func (g *Group) commitIndex() uint64 {
	if !g.logs.Running.Load() {
		return 0
	}
	return g.raft.CommitIndex()
}

// newRaft calls raft.NewRaft, and converts its panic on an unreadable log into an error.
func newRaft(conf *raft.Config, f raft.FSM, logs raft.LogStore, stable raft.StableStore, snaps raft.SnapshotStore, tr raft.Transport) (r *raft.Raft, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("start raft: %w", errorOf(p))
		}
	}()
	return raft.NewRaft(conf, f, logs, stable, snaps, tr)
}

// catchUp restores the newest snapshot if the state is older, which happens when the process died
// between receiving and restoring it. It also rejects storage whose log, snapshot and state are
// inconsistent.
func (g *Group) catchUp() error {
	list, err := g.st.Snapshots.List()
	if err != nil {
		return fmt.Errorf("list snapshots: %w", err)
	}
	var snapIndex uint64
	if len(list) > 0 {
		snapIndex = list[0].Index
		if err := guard.DropReplaced(g.st.Log, list[0]); err != nil {
			return fmt.Errorf("drop what snapshot %s replaces: %w", list[0].ID, err)
		}
		if err := g.restoreNewest(list[0].ID); err != nil {
			return fmt.Errorf("snapshot %s: %w", list[0].ID, err)
		}
	}
	first, err := g.st.Log.FirstIndex()
	if err != nil {
		return fmt.Errorf("read the raft log: %w", err)
	}
	last, err := g.st.Log.LastIndex()
	if err != nil {
		return fmt.Errorf("read the raft log: %w", err)
	}
	if first > snapIndex+1 {
		return &format.MissingError{Path: "raft log", Remedy: format.RemedyWipe,
			Reason: fmt.Sprintf("it begins at entry %d, but the newest snapshot is of %d", first, snapIndex)}
	}
	if applied := g.fsm.appliedIndex(); applied > max(last, snapIndex) {
		return &format.MissingError{Path: "raft log", Remedy: format.RemedyWipe,
			Reason: fmt.Sprintf("it ends at entry %d, but %d was applied, so %s or %s has lost a write",
				max(last, snapIndex), applied, format.RaftFile, format.WALFile)}
	}
	return nil
}

func (g *Group) restoreNewest(id string) error {
	_, r, err := g.st.Snapshots.Open(id)
	if err != nil {
		return err
	}
	defer r.Close()
	return g.fsm.Restore(r)
}

// term returns this node's current Raft term. Until Raft is running it returns the maximum value,
// so that no request's term is rejected as too high.
func (g *Group) term() uint64 {
	if !g.logs.Running.Load() {
		return math.MaxUint64
	}
	return g.raft.CurrentTerm()
}

func (g *Group) leadsTerm(term uint64) bool {
	return g.logs.Running.Load() && g.leads(term)
}

// The group finds these optional methods by type assertion, and runs without them if they are missing.
var (
	_ guard.Watermark = (*raftlog.Log)(nil)
	_ guard.Watermark = (*durable.MemoryLog)(nil)
)
