package raftnode

import (
	"context"
	"errors"
	"fmt"
	"io"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/growth"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/disk/files"
	"github.com/seqsvr/seqsvr/storesvr/disk/snapshots"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/durable"
	"github.com/seqsvr/seqsvr/storesvr/raftnode/guard"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

// fsm applies Raft's entries to the state. Raft calls ApplyBatch, Snapshot and
// Restore from one goroutine; read is for everyone else.
type fsm struct {
	keys     durable.Backend
	identity durable.IdentityStore
	bugs     state.Bugs
	want     disk.Identity
	log      *zap.Logger
	// fail is told once why applying has stopped for good.
	fail func(error)
	// changed is told when something in the meta state may have changed.
	changed func()
	// compare is given the state after an entry that asks for a comparison.
	compare func(uint64, state.Compare, *state.State)
	// fit makes the log fit a snapshot that was installed; nil: there is no log.
	fit func(*raft.SnapshotMeta) error
	// leaving: a snapshot under way is given up.
	leaving <-chan struct{}
	// taken counts the snapshots of this node's own.
	taken atomic.Uint64
	// persisted, if set, is told how many keys each of them has.
	persisted func(keys uint64)
	// applying is the entry being applied, or nil.
	applying atomic.Pointer[raft.Log]
	// meter measures the counters. appendedAt is the time of the entry being applied.
	meter      growth.Meter
	appendedAt time.Time

	mu sync.RWMutex
	// st.Applied is of the last command in it: entries up to it are skipped in a replay.
	st *state.State
	// restores counts the snapshots of a leader's that were installed.
	restores uint64
	err      error
}

var _ raft.BatchingFSM = (*fsm)(nil)

// errFailed wraps what made the node stop applying.
var errFailed = errors.New("this store has failed and applies nothing")

// load takes what the backend has kept.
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
	f.st.OnGrowth = f.measure
	f.meter.Merge(f.st.Recovery.Growth)
	return nil
}

// read runs g on the state while nothing is applied. g must not keep what it
// sees. A disk failure inside fails the node and is answered as an error.
func (f *fsm) read(g func(st *state.State)) (err error) {
	defer f.recovered(&err)
	f.mu.RLock()
	defer f.mu.RUnlock()
	if f.err != nil {
		return f.err
	}
	g(f.st)
	return nil
}

// recovered turns a panic of the backend, or of apply, into the end of this node's part.
func (f *fsm) recovered(err *error) {
	r := recover()
	if r == nil {
		return
	}
	cause, ok := r.(error)
	if !ok {
		cause = fmt.Errorf("%v", r)
	}
	f.log.Error("state machine panicked", zap.Error(cause), zap.ByteString("stack", debug.Stack()))
	*err = f.failed(cause)
}

// failed must not be called with f.mu held.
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

// Apply is ApplyBatch of one.
func (f *fsm) Apply(l *raft.Log) any { return f.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch answers a state.Reply for each command, or an error for each from
// the first on that could not be applied: an entry is never skipped.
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
	return out
}

func (f *fsm) apply(l *raft.Log) (rep state.Reply, visible bool, err error) {
	defer f.recovered(&err)
	if l.Index <= f.appliedIndex() {
		return rep, false, f.stopped() // a replay; skipping it undecoded keeps Raft's queue short
	}
	c, derr := codec.DecodeCommand(l.Data)
	if derr != nil {
		return rep, false, f.failed(fmt.Errorf("log entry %d of term %d: %w: it was written by a newer binary, or is "+
			"damaged; run the version that the other nodes run", l.Index, l.Term, derr))
	}
	g, founds := c.(state.Genesis)
	// One that finds a founded Set is refused, and does no harm.
	if founds && f.st.Meta.Genesis.Sections == 0 {
		if err := f.fits("the Genesis", &g); err != nil {
			return rep, false, f.failed(err)
		}
	}
	f.appendedAt = l.AppendedAt
	if rep, err = f.change(l.Index, c); err != nil {
		return rep, false, err
	}
	if founds && rep.Refusal == state.OK {
		if err := f.saveFounding(&g); err != nil {
			return rep, false, f.failed(err)
		}
	}
	if q, ok := c.(state.Compare); ok && rep.Refusal == state.OK {
		f.compare(l.Index, q, f.st)
	}
	// It may wait for the disk, so not under mu: readers go on.
	f.keys.Commit(l.Index, &f.st.Meta)
	return rep, metaMayChange(c), nil
}

// change carries a command out.
func (f *fsm) change(index uint64, c state.Command) (rep state.Reply, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.err != nil {
		return rep, f.err
	}
	rep = f.st.Apply(index, c)
	f.followGrowth(c)
	return rep, nil
}

// metaMayChange is false for comparisons, and for batches that release neither a section nor a range.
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

func releases(b state.Batch) bool {
	return slices.ContainsFunc(b.Ops, func(op state.Op) bool { return op.Kind == state.OpRelease || op.Kind == state.OpVacate })
}

// Snapshot marks this moment; the work is in Persist.
func (f *fsm) Snapshot() (snap raft.FSMSnapshot, err error) {
	defer f.recovered(&err)
	f.mu.RLock()
	defer f.mu.RUnlock()
	if f.err != nil {
		return nil, f.err
	}
	meta := f.st.Meta
	if f.bugs.SnapshotWithoutRequests {
		meta.Requests = state.Meta{}.Requests
	}
	v, err := f.keys.Snapshot(f.st.Applied, &meta)
	if err != nil {
		return nil, err
	}
	return &fsmSnapshot{fsm: f, view: v, applied: f.st.Applied, restores: f.restores}, nil
}

type fsmSnapshot struct {
	fsm  *fsm
	view durable.SnapshotView
	// applied and restores are as they were.
	applied, restores uint64
}

// outdated: a snapshot of the leader's was installed meanwhile. Raft would take
// this older one for its last, and forget how far its log goes.
func (s *fsmSnapshot) outdated() error {
	s.fsm.mu.RLock()
	defer s.fsm.mu.RUnlock()
	if s.fsm.restores != s.restores {
		return fmt.Errorf("the snapshot is at entry %d, and a newer one was restored meanwhile", s.applied)
	}
	return nil
}

func (s *fsmSnapshot) Persist(sink raft.SnapshotSink) error {
	sum, err := snapshots.Write(stoppable{sink, s.fsm.leaving}, s.view)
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
	if s.fsm.persisted != nil {
		s.fsm.persisted(sum.Records)
	}
	s.fsm.log.Info("snapshot taken", zap.Uint64("applied", sum.Applied), zap.Uint64("keys", sum.Records), zap.Uint64("bytes", sum.Bytes))
	return nil
}

func (s *fsmSnapshot) Release() { s.view.Close() }

// Restore takes a snapshot that the leader sent, unless this node is past it, and
// fits the log to it. A bad snapshot leaves everything as it was; a disk that fails,
// or a leader of another cluster, ends the node.
func (f *fsm) Restore(r io.ReadCloser) (err error) {
	defer f.recovered(&err)
	err = f.restore(r)
	past := errors.As(err, new(*alreadyAppliedError))
	if past {
		err = nil
	}
	if err == nil {
		// After the state, so that a node that dies between has what leads to it.
		err = f.fitLog(guard.SnapshotOf(r))
	}
	if errors.As(err, new(*files.IOError)) || errors.As(err, new(*files.CorruptError)) || errors.As(err, new(*files.RefusedError)) {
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
	// It may take long, so not under mu: readers go on.
	sum, swap, err := f.keys.Stage(r, func(applied uint64, meta *state.Meta) error {
		if own := f.appliedIndex(); applied <= own {
			return &alreadyAppliedError{snapshot: applied, applied: own}
		}
		return f.fits("the snapshot", &meta.Genesis)
	})
	if err != nil {
		return err
	}
	if err := f.install(&sum, swap); err != nil {
		return err
	}
	if err := f.saveFounding(&sum.Meta.Genesis); err != nil {
		return err
	}
	f.log.Info("snapshot restored", zap.Uint64("applied", sum.Applied), zap.Uint64("keys", sum.Records))
	return nil
}

// install changes everything that a reader can see at once.
func (f *fsm) install(sum *snapshots.Summary, swap func() error) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := swap(); err != nil {
		return err
	}
	f.st.Meta = *sum.Meta
	f.st.Applied = sum.Applied
	f.meter.Merge(f.st.Recovery.Growth)
	f.restores++
	return nil
}

// stopped is why nothing is applied any more.
func (f *fsm) stopped() error {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.err
}

// fits refuses what founds, or is of, another cluster, Set or life of it.
func (f *fsm) fits(what string, g *state.Genesis) error {
	found := disk.Identity{Cluster: g.Cluster, Set: g.Set, Node: f.want.Node, ClusterID: g.ClusterID, Founding: g.Founding}
	want, id := f.want, f.identity.Identity()
	want.Founding = id.Founding
	if id.ClusterID != "" {
		want.ClusterID = id.ClusterID
	}
	err := found.Check("", want)
	var re *files.RefusedError
	if errors.As(err, &re) {
		re.Path = what + " that the leader sends"
		re.Remedy = "the leader belongs to another cluster; keep this node's directory, and decide which of the two " +
			"clusters to keep"
	}
	return err
}

// saveFounding remembers of which cluster the node is, for good.
func (f *fsm) saveFounding(g *state.Genesis) error {
	return f.identity.SaveIdentity(func(id *disk.Identity) { id.ClusterID, id.Founding = g.ClusterID, g.Founding })
}

type alreadyAppliedError struct{ snapshot, applied uint64 }

func (e *alreadyAppliedError) Error() string {
	return fmt.Sprintf("the snapshot is at entry %d, and %d is applied already", e.snapshot, e.applied)
}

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

// flush is for when nothing is applied any more.
func (f *fsm) flush(ctx context.Context) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.err != nil {
		return f.err
	}
	return f.keys.Flush(ctx, f.st.Applied, &f.st.Meta)
}

// scan reads a page of records with the meta state of the same moment, between two
// entries. Applying goes on while it reads.
func (f *fsm) scan(q disk.Filter, after terms.Key, limit int) (p Page, err error) {
	defer f.recovered(&err)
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

// stoppable fails writes once the node stops: nobody waits for a snapshot then.
type stoppable struct {
	io.Writer
	closing <-chan struct{}
}

func (s stoppable) Write(p []byte) (int, error) {
	select {
	case <-s.closing:
		return 0, ErrStopping
	default:
		return s.Writer.Write(p)
	}
}
