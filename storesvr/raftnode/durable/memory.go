package durable

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"iter"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/disk/snapshots"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// MemoryStorage returns in-memory storage on which a simulated node can be restarted. A restart
// loses only the per-key records, which the node rebuilds from the last snapshot and the log.
func MemoryStorage() Storage {
	log := &MemoryLog{InmemStore: raft.NewInmemStore()}
	keys := NewMemoryKeys()
	return Storage{
		Log:       log,
		Stable:    log,
		Snapshots: &memorySnapshots{},
		Keys:      keys,
		Identity:  &MemoryIdentity{},
		Close:     func() error { keys.close(); return nil },
	}
}

type MemoryIdentity struct {
	mu sync.Mutex
	id disk.Identity
}

func (m *MemoryIdentity) Identity() disk.Identity {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.id
}

func (m *MemoryIdentity) SaveIdentity(learn func(*disk.Identity)) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	id, err := m.id.Learn(learn)
	if err == nil {
		m.id = id
	}
	return err
}

// MemoryLog is an in-memory Raft log. Like the on-disk log, it saves the commit index together with
// the next write.
type MemoryLog struct {
	*raft.InmemStore
	noted, committed atomic.Uint64
}

func (l *MemoryLog) StoreLogs(logs []*raft.Log) error {
	l.committed.Store(l.noted.Load())
	return l.InmemStore.StoreLogs(logs)
}

func (l *MemoryLog) NoteCommitted(index uint64) { l.noted.Store(max(index, l.noted.Load())) }
func (l *MemoryLog) Committed() uint64          { return l.committed.Load() }

// MemoryKeys is an in-memory Backend that never flushes.
type MemoryKeys struct {
	mu   sync.RWMutex
	keys *state.MapKeys
	// The number of read views that are still open.
	cuts atomic.Int64
}

// cutsWaitMax is how long close waits for read views before it considers them leaked.
const cutsWaitMax = 10 * time.Second

// close waits for the open read views, as a real state file does, because a request may still be
// reading one. It panics if one stays open, because a real state file would then block forever.
func (m *MemoryKeys) close() {
	ctx, cancel := context.WithTimeout(context.Background(), cutsWaitMax)
	defer cancel()
	for m.cuts.Load() != 0 {
		if !notify.Pause(ctx, time.Millisecond) {
			panic(fmt.Sprintf("%d read views are still open %v after the storage was closed", m.cuts.Load(), cutsWaitMax))
		}
	}
}

func NewMemoryKeys() *MemoryKeys { return &MemoryKeys{keys: state.NewMapKeys()} }

func (m *MemoryKeys) Get(k terms.Key) (state.Record, bool) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.keys.Get(k)
}

func (m *MemoryKeys) Put(k terms.Key, r state.Record) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.keys.Put(k, r)
}

func (m *MemoryKeys) Gaps(k terms.Key) []state.Gap {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.keys.Gaps(k)
}

func (m *MemoryKeys) PutGaps(k terms.Key, g []state.Gap) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.keys.PutGaps(k, g)
}

func (m *MemoryKeys) Delete(k terms.Key) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.keys.Delete(k)
}

// Load discards all keys, to simulate a crash.
func (m *MemoryKeys) Load() (uint64, *state.Meta, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.keys = state.NewMapKeys()
	return 0, nil, nil
}

// Each calls f for every key in ascending order, until f returns false.
func (m *MemoryKeys) Each(f func(terms.Key, state.Record) bool) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	m.keys.Each(f)
}

func (m *MemoryKeys) Commit(uint64, *state.Meta) {}

func (m *MemoryKeys) Checkpoint(context.Context, uint64, *state.Meta) error { return nil }
func (m *MemoryKeys) ReadAhead(iter.Seq[terms.Key])                         {}
func (m *MemoryKeys) LiveBytes() int                                        { return 0 }
func (m *MemoryKeys) Dirty() int                                            { return 0 }
func (m *MemoryKeys) Flushes() (uint64, time.Duration)                      { return 0, 0 }

func (m *MemoryKeys) Snapshot(index uint64, meta *state.Meta) (SnapshotView, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return &memoryView{applied: index, meta: meta.Clone(), keys: m.keys.Clone()}, nil
}

func (m *MemoryKeys) Stage(r io.Reader, check func(uint64, *state.Meta) error) (sum snapshots.Summary, swap func() error, err error) {
	source, err := snapshots.NewSource(r)
	if err == nil {
		err = check(source.Head())
	}
	if err != nil {
		return sum, nil, err
	}
	keys := state.NewMapKeys()
	err = source.Each(func(k terms.Key, r state.Record, gaps []state.Gap) error {
		keys.Put(k, r)
		if len(gaps) > 0 {
			keys.PutGaps(k, gaps)
		}
		return nil
	})
	return source.Summary(), func() error {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.keys = keys
		return nil
	}, err
}

func (m *MemoryKeys) Cut(f disk.Filter, after terms.Key, limit int) Cut {
	m.mu.RLock()
	defer m.mu.RUnlock()
	m.cuts.Add(1)
	c := &memoryCut{next: after, done: true, end: sync.OnceFunc(func() { m.cuts.Add(-1) })}
	m.keys.Each(func(k terms.Key, r state.Record) bool {
		if after != (terms.Key{}) && k.Compare(after) <= 0 || !f.Wants(k, r) {
			return true
		}
		if len(c.page) == limit {
			c.done = false
			return false
		}
		c.page, c.next = append(c.page, disk.KeyRecord{Key: k, Record: r, Gaps: m.keys.Gaps(k)}), k
		return true
	})
	return c
}

type memoryCut struct {
	page []disk.KeyRecord
	next terms.Key
	done bool
	end  func()
}

func (c *memoryCut) Read() ([]disk.KeyRecord, terms.Key, bool) {
	c.end()
	return c.page, c.next, c.done
}

func (c *memoryCut) Close() { c.end() }

type memoryView struct {
	applied uint64
	meta    state.Meta
	keys    *state.MapKeys
}

func (v *memoryView) Head() (uint64, *state.Meta) { return v.applied, &v.meta }
func (v *memoryView) Close()                      {}

func (v *memoryView) Each(f func(terms.Key, state.Record, []state.Gap) error) (err error) {
	v.keys.Each(func(k terms.Key, r state.Record) bool { err = f(k, r, v.keys.Gaps(k)); return err == nil })
	return err
}

// memorySnapshots keeps the newest complete snapshot. raft.InmemSnapshotStore is unsuitable because
// it lists a snapshot that is still being written.
type memorySnapshots struct {
	mu   sync.Mutex
	made int
	meta *raft.SnapshotMeta
	data []byte
}

func (s *memorySnapshots) Create(version raft.SnapshotVersion, index, term uint64, c raft.Configuration, cIndex uint64, _ raft.Transport) (raft.SnapshotSink, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.made++
	return &memorySink{s: s, meta: raft.SnapshotMeta{
		Version: version, ID: fmt.Sprintf("%d-%d-%d", term, index, s.made),
		Index: index, Term: term, Configuration: c, ConfigurationIndex: cIndex,
	}}, nil
}

func (s *memorySnapshots) List() ([]*raft.SnapshotMeta, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.meta == nil {
		return nil, nil
	}
	m := *s.meta
	return []*raft.SnapshotMeta{&m}, nil
}

func (s *memorySnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.meta == nil || s.meta.ID != id {
		return nil, nil, fmt.Errorf("snapshot %s does not exist", id)
	}
	m := *s.meta
	return &m, io.NopCloser(bytes.NewReader(s.data)), nil
}

type memorySink struct {
	s    *memorySnapshots
	meta raft.SnapshotMeta
	buf  bytes.Buffer
	over bool
}

func (k *memorySink) Write(b []byte) (int, error) { return k.buf.Write(b) }
func (k *memorySink) ID() string                  { return k.meta.ID }
func (k *memorySink) Cancel() error               { k.over = true; return nil }

func (k *memorySink) Close() error {
	k.s.mu.Lock()
	defer k.s.mu.Unlock()
	if k.over {
		return nil
	}
	k.over = true
	k.meta.Size = int64(k.buf.Len())
	if k.s.meta == nil || k.meta.Index >= k.s.meta.Index {
		k.s.meta, k.s.data = &k.meta, k.buf.Bytes()
	}
	return nil
}
