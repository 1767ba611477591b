package raftnode

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/changefeed"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
	"github.com/seqsvr/seqsvr/storesvr/disk/snapshots"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/durable"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/guard"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
	"github.com/seqsvr/seqsvr/storesvr/state/growth"
	"github.com/seqsvr/seqsvr/storesvr/state/requestlog"
)

// fsm applies Raft's entries to the state. Raft calls ApplyBatch, Snapshot and Restore from one
// goroutine. Other goroutines must use the read method.
type fsm struct {
	keys     durable.Backend
	identity durable.IdentityStore
	bugs     state.Bugs
	want     disk.Identity
	log      *zap.Logger
	fail     func(error)
	// changed is called when the Set's metadata may have changed.
	changed func()
	compare func(uint64, state.Compare, *state.State)
	// fit, if not nil, makes the Raft log consistent with a newly installed snapshot.
	fit func(*raft.SnapshotMeta) error
	// pace, if not nil, slows the writing of a snapshot.
	pace func(io.Writer) io.Writer
	// leaving is closed when the node stops, which aborts any snapshot in progress.
	leaving  <-chan struct{}
	taken    atomic.Uint64
	applying atomic.Pointer[raft.Log]
	// snapshotKeys is the number of keys and request IDs in the last snapshot that this process took.
	snapshotKeys atomic.Uint64
	// sized, if not nil, receives an estimate of the current number after each batch of entries.
	sized   func(keys uint64)
	logSize logSize
	// meter tracks how fast the counters grow. appendedAt is the timestamp of the log entry being
	// applied, and mostCreated the highest first value of the keys that it has created.
	meter       growth.Meter
	appendedAt  time.Time
	mostCreated uint64

	mu sync.RWMutex
	// Log replay skips the entries up to st.Applied, because the state already includes them.
	st       *state.State
	feed     *changefeed.Log
	restores uint64
	err      error
}

var _ raft.BatchingFSM = (*fsm)(nil)

var errFailed = errors.New("this store has failed and applies nothing")

func (f *fsm) load() error {
	applied, meta, err := f.keys.Load()
	if err != nil {
		return err
	}
	f.st = state.New(f.keys)
	f.st.Bugs = f.bugs
	if meta != nil {
		f.st.Meta = *meta
	}
	f.st.Applied = applied
	f.st.OnGrowth, f.st.OnCreate = f.measure, f.measureCreated
	f.feed = changefeed.New(changefeed.Capacity, applied)
	f.st.OnExactChange = f.feed.Add
	f.meter.Merge(f.st.Recovery.Growth)
	return nil
}

// read runs a function on the state, between two applied entries. The function must not retain
// references to the state. If it hits a disk failure, the node stops and the error is returned.
func (f *fsm) read(g func(st *state.State)) (err error) {
	defer f.failOnPanic(&err)
	f.mu.RLock()
	defer f.mu.RUnlock()
	if f.err != nil {
		return f.err
	}
	g(f.st)
	return nil
}

// failOnPanic, when deferred, turns a panic in the storage backend or the state machine into an
// error, and marks the node as failed.
func (f *fsm) failOnPanic(err *error) {
	r := recover()
	if r == nil {
		return
	}
	cause := errorOf(r)
	f.log.Error("state machine panicked", zap.Error(cause), zap.ByteString("stack", debug.Stack()))
	*err = f.failed(cause)
}

// errorOf converts the value of a panic.
func errorOf(recovered any) error {
	if err, ok := recovered.(error); ok {
		return err
	}
	return fmt.Errorf("%v", recovered)
}

// failed marks the node as failed, so that it applies no more entries. The caller must not
// hold f.mu.
func (f *fsm) failed(cause error) error {
	err := fmt.Errorf("%w: %w", errFailed, cause)
	f.mu.Lock()
	if f.err == nil {
		f.err = err
	}
	f.mu.Unlock()
	f.fail(cause)
	return err
}

// Apply applies a single entry.
func (f *fsm) Apply(l *raft.Log) any { return f.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch returns a state.Reply for each command. Once a command cannot be applied, it returns
// an error for that command and all later ones, so that no entry is ever skipped.
func (f *fsm) ApplyBatch(logs []*raft.Log) []any {
	out := make([]any, len(logs))
	visible := false
	defer f.applying.Store(nil)
	for i, l := range logs {
		if l.Type != raft.LogCommand {
			continue
		}
		f.applying.Store(l)
		rep, seen, err := f.apply(l)
		if err != nil {
			out[i] = err
			continue
		}
		out[i] = rep
		visible = visible || seen
	}
	if visible {
		f.changed()
	}
	f.logSize.add(logs)
	if f.sized != nil {
		f.sized(f.estimateKeys())
	}
	return out
}

func (f *fsm) apply(l *raft.Log) (rep state.Reply, visible bool, err error) {
	defer f.failOnPanic(&err)
	if l.Index <= f.appliedIndex() {
		return rep, false, f.stopped() // skip an applied entry without decoding it, which speeds up log replay
	}
	c, derr := codec.DecodeEntry(l.Data)
	if derr != nil {
		entry := fmt.Sprintf("log entry %d of term %d", l.Index, l.Term)
		damaged := fmt.Errorf("%s: %w: it is damaged; %s", entry, derr, format.RemedyWipe)
		return rep, false, f.failed(cmp.Or(format.NewerError(entry, derr), damaged))
	}
	g, bootstraps := c.(state.Genesis)
	if bootstraps && f.st.Meta.Genesis.Sections == 0 {
		if err := f.checkGenesis("the Genesis", &g); err != nil {
			return rep, false, f.failed(err)
		}
	}
	f.appendedAt = l.AppendedAt
	f.keys.ReadAhead(keysOf(c))
	if rep, err = f.change(l.Index, c); err != nil {
		return rep, false, err
	}
	if bootstraps && rep.Refusal == state.OK {
		if err := f.saveBootstrapID(&g); err != nil {
			return rep, false, f.failed(err)
		}
	}
	if q, ok := c.(state.Compare); ok && rep.Refusal == state.OK {
		f.compare(l.Index, q, f.st)
	}
	// Commit may wait for the disk, so it runs without the lock to let readers proceed.
	f.keys.Commit(l.Index, &f.st.Meta)
	return rep, metaMayChange(c), nil
}

func (f *fsm) change(index uint64, c state.Command) (rep state.Reply, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.err != nil {
		return rep, f.err
	}
	f.feed.Begin(index)
	rep = f.st.Apply(index, c)
	f.feed.End()
	f.followGrowth(c)
	return rep, nil
}

// metaMayChange reports whether a command can change the Set's metadata, as opposed to only per-key
// records.
func metaMayChange(c state.Command) bool {
	switch c := c.(type) {
	case state.Compare:
		return false
	case state.Batch:
		return releases(c)
	case state.Round:
		return slices.ContainsFunc(c.Batches, releases)
	}
	return true
}

// keysOf lists the keys of the commands that look up many scattered ones.
func keysOf(c state.Command) iter.Seq[terms.Key] {
	return func(yield func(terms.Key) bool) {
		var batches []state.Batch
		switch c := c.(type) {
		case state.Batch:
			batches = []state.Batch{c}
		case state.Round:
			batches = c.Batches
		case state.Settle:
			slices.Values(c.Keys)(yield)
		case state.SettleMany:
			for _, step := range c.Steps {
				for _, k := range step.Keys {
					if !yield(k) {
						return
					}
				}
			}
		}
		for _, b := range batches {
			for i := range b.Ops {
				if !yield(b.Ops[i].Key) {
					return
				}
			}
		}
	}
}

func releases(b state.Batch) bool {
	for i := range b.Ops { // by index, because an Op is large
		switch b.Ops[i].Kind {
		case state.OpRelease, state.OpVacate, state.OpSpill, state.OpAccept, state.OpDecline:
			return true
		}
	}
	return false
}

// Snapshot captures a view of the current state, which Persist writes later.
func (f *fsm) Snapshot() (snap raft.FSMSnapshot, err error) {
	defer f.failOnPanic(&err)
	f.mu.RLock()
	defer f.mu.RUnlock()
	if f.err != nil {
		return nil, f.err
	}
	meta := f.st.Meta
	if f.bugs.SnapshotWithoutRequests {
		meta.Requests, meta.Generated = requestlog.Log{}, requestlog.Log{}
	}
	v, err := f.keys.Snapshot(f.st.Applied, &meta)
	if err != nil {
		return nil, err
	}
	f.logSize.noteSnapshot()
	return &fsmSnapshot{fsm: f, view: v, applied: f.st.Applied, restores: f.restores}, nil
}

type fsmSnapshot struct {
	fsm  *fsm
	view durable.SnapshotView
	// applied is the snapshot's last log index. restores is the number of snapshots that the node
	// had restored when it began this one.
	applied, restores uint64
}

// outdated returns an error if a newer snapshot arrived from the leader while this one was being
// written. Raft would otherwise treat the older one as its latest, and lose track of the end of its
// log.
func (s *fsmSnapshot) outdated() error {
	s.fsm.mu.RLock()
	defer s.fsm.mu.RUnlock()
	if s.fsm.restores != s.restores {
		return fmt.Errorf("the snapshot is at entry %d, and a newer one was restored meanwhile", s.applied)
	}
	return nil
}

func (s *fsmSnapshot) Persist(sink raft.SnapshotSink) error {
	var w io.Writer = stoppable{sink, s.fsm.leaving}
	if s.fsm.pace != nil {
		w = s.fsm.pace(w)
	}
	sum, err := snapshots.Write(w, s.view)
	if err == nil {
		err = s.outdated()
	}
	if err == nil {
		err = sink.Close()
	}
	if err != nil {
		return errors.Join(err, sink.Cancel())
	}
	s.fsm.taken.Add(1)
	s.fsm.snapshotKeys.Store(sum.Records + uint64(sum.Meta.Requests.Len()+sum.Meta.Generated.Len()))
	s.fsm.log.Info("snapshot taken", zap.Uint64("applied", sum.Applied), zap.Uint64("keys", sum.Records), zap.Uint64("bytes", sum.Bytes))
	return nil
}

func (s *fsmSnapshot) Release() { s.view.Close() }

// Restore installs a snapshot from the leader, and makes the log consistent with it. A state that
// is already up to date is kept. A corrupt snapshot changes nothing. A disk failure, or a snapshot
// from another cluster, stops the node.
func (f *fsm) Restore(r io.ReadCloser) (err error) {
	defer f.failOnPanic(&err)
	err = f.restore(r)
	past := errors.Is(err, errAlreadyApplied)
	if past {
		err = nil
	}
	if err == nil {
		// Update the log only after the state is restored. A node that crashes between the two
		// steps then still has the log entries that its old state needs.
		err = f.fitLog(guard.SnapshotOf(r))
	}
	if errors.As(err, new(*format.IOError)) || errors.As(err, new(*format.CorruptError)) || errors.As(err, new(*format.RefusedError)) {
		return f.failed(err)
	}
	if err == nil && !past {
		f.changed()
	}
	return err
}

func (f *fsm) fitLog(snap *raft.SnapshotMeta) error {
	if snap == nil || f.fit == nil {
		return nil
	}
	if err := f.fit(snap); err != nil {
		return f.failed(fmt.Errorf("fit the log to the snapshot of entry %d: %w", snap.Index, err))
	}
	return nil
}

func (f *fsm) restore(r io.Reader) error {
	if err := f.stopped(); err != nil {
		return err
	}
	// Reading the snapshot can take long, so it runs without the lock to let readers proceed.
	sum, swap, err := f.keys.Stage(r, func(applied uint64, meta *state.Meta) error {
		if applied <= f.appliedIndex() {
			return errAlreadyApplied
		}
		return f.checkGenesis("the snapshot", &meta.Genesis)
	})
	if err != nil {
		return err
	}
	if err := f.install(&sum, swap); err != nil {
		return err
	}
	if err := f.saveBootstrapID(&sum.Meta.Genesis); err != nil {
		return err
	}
	f.log.Info("snapshot restored", zap.Uint64("applied", sum.Applied), zap.Uint64("keys", sum.Records))
	return nil
}

// install replaces the keys and the metadata, so that readers never see a mix of old and new.
func (f *fsm) install(sum *snapshots.Summary, swap func() error) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := swap(); err != nil {
		return err
	}
	f.st.Meta = *sum.Meta
	f.st.Applied = sum.Applied
	f.feed.Skip(sum.Applied)
	f.meter.Merge(f.st.Recovery.Growth)
	f.restores++
	return nil
}

func (f *fsm) stopped() error {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.err
}

// checkGenesis rejects a bootstrap record whose cluster, Set or bootstrap ID differs from this
// node's. The string argument names the record's origin in the error.
func (f *fsm) checkGenesis(what string, g *state.Genesis) error {
	found := disk.Identity{Cluster: g.Cluster, Set: g.Set, Node: f.want.Node, ClusterID: g.ClusterID, BootstrapID: g.BootstrapID}
	want, id := f.want, f.identity.Identity()
	want.ClusterID, want.BootstrapID = id.ClusterID, id.BootstrapID
	err := found.Check("", want)
	if re, ok := errors.AsType[*format.RefusedError](err); ok {
		re.Path = what + " that the leader sends"
		re.Remedy = "the leader belongs to another cluster; keep this node's directory, and decide which of the two " +
			"clusters to keep"
	}
	return err
}

func (f *fsm) saveBootstrapID(g *state.Genesis) error {
	return f.identity.SaveIdentity(func(id *disk.Identity) { id.ClusterID, id.BootstrapID = g.ClusterID, g.BootstrapID })
}

var errAlreadyApplied = errors.New("the state is as new as the snapshot")

func (f *fsm) appliedIndex() uint64 {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.st.Applied
}

func (f *fsm) progress() (applied, restored uint64) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.st.Applied, f.restores
}

// flush persists the state. It is called only after the node has stopped applying entries.
func (f *fsm) flush(ctx context.Context) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.err != nil {
		return f.err
	}
	return f.keys.Checkpoint(ctx, f.st.Applied, &f.st.Meta)
}

// scan reads a page of records and the Set's metadata, both as of the same log entry. New entries
// can be applied while it reads the records.
func (f *fsm) scan(q disk.Filter, after terms.Key, limit int) (p Page, err error) {
	defer f.failOnPanic(&err)
	var c durable.Cut
	if err = f.read(func(st *state.State) {
		q.Sections, p.Meta = st.Meta.Genesis.Sections, st.Meta.Clone()
		c = f.keys.Cut(q, after, limit)
	}); err != nil {
		return Page{}, err
	}
	p.Records, p.Next, p.Done = c.Read()
	return p, nil
}

// stoppable is a writer that fails once the node stops, which aborts a snapshot in progress.
type stoppable struct {
	io.Writer
	closing <-chan struct{}
}

func (s stoppable) Write(p []byte) (int, error) {
	if notify.Closed(s.closing) {
		return 0, ErrStopping
	}
	return s.Writer.Write(p)
}
