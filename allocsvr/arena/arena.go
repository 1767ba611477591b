package arena

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/allocsvr/arena/region"
	"github.com/seqsvr/seqsvr/internal/clock"
	"github.com/seqsvr/seqsvr/internal/memory"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// Options configures an Arena.
type Options struct {
	// Path is the arena file. If it is empty, region.DefaultPath is used.
	Path string
	// Cluster and Node name the arena's owner. An arena written under other names is rejected.
	Cluster, Node string
	// MaxBytes limits the arena's size. The default is DefaultMaxBytes or, for a file, half of the
	// cgroup's memory limit if that is less. The file system's free space also limits the size.
	MaxBytes int64
	// HugePages backs the file with huge pages if the kernel provides them.
	HugePages bool
	// BootID identifies the current boot of the machine. If it is empty, Open reads it from the
	// kernel.
	BootID string
	// Region provides the arena's memory. If it is nil, Open maps the file at Path.
	Region region.Region
	// Clock is the machine's clock, for Records.Clock. It may be nil.
	Clock  clock.Clock
	Logger *zap.Logger
	Bugs   Bugs
}

// DefaultMaxBytes is the default size limit, enough for about 30 million keys.
const DefaultMaxBytes = 1 << 30

// Bugs disables individual safeguards so that tests can show that the simulator detects the
// resulting errors. The zero value keeps all safeguards.
type Bugs struct {
	// TrustAnyArena adopts any readable arena, even one that fails verification.
	TrustAnyArena bool
	// CloseWithoutBit makes Cell.Close omit the closed flag. A delayed range reservation can then
	// restart a counter that should stay stopped.
	CloseWithoutBit bool
	// KeepSectionOpenable lets a node resume serving a section that it gave up, without a new
	// assignment.
	KeepSectionOpenable bool
	// KeepGapEnds remembers where a key's gaps end even after its counter has passed a new one.
	KeepGapEnds bool
}

// Identity identifies the cluster and the session that an arena's counters belong to.
type Identity struct {
	ClusterID string
	// BootstrapID is the bootstrap ID, which tells a Set apart from a recreated Set of the same name.
	// It is empty if the stores have no such ID.
	BootstrapID string
	Session     terms.SessionID
	Incarnation terms.Incarnation
	// Pass is the secret that authenticates the session.
	Pass string
}

// Arena holds the counters of one AllocSvr. Its methods are safe for concurrent use, except that
// calls to Previous, Reset, Adopt and Close must not overlap.
type Arena struct {
	opts   Options
	region region.Region
	guard  *Guard
	owner  *cellOwner
	log    *zap.Logger
	// wantedBytes is the configured size limit. The cgroup and the file system may impose a lower
	// one.
	wantedBytes int64

	mem atomic.Pointer[mapping]
	// Records holds the deduplication cache's pages, which share the arena with the counters.
	Records Records

	mu       sync.Mutex
	verified *mapping
	closed   bool
}

// Open creates or maps the arena and locks it. It returns an *InUseError if another process holds
// the lock. Open does not verify the content: call Previous next, and then Adopt or Reset.
func Open(o Options) (*Arena, error) {
	wanted := o.MaxBytes
	if o.MaxBytes <= 0 {
		o.MaxBytes, wanted = DefaultMaxBytes, DefaultMaxBytes
		if o.Region == nil {
			o.MaxBytes = defaultLimit(memory.CgroupLimit)
		}
	}
	o.Logger = cmp.Or(o.Logger, zap.NewNop())
	o.Path = cmp.Or(o.Path, region.DefaultPath(o.Cluster, o.Node, "arena"))
	if o.BootID == "" {
		id, err := region.BootID()
		if err != nil {
			return nil, fmt.Errorf("cannot read the boot id: %w", err)
		}
		o.BootID = id
	}
	r := o.Region
	if r == nil {
		f := region.NewFile(o.Path, o.MaxBytes)
		f.HugePages = o.HugePages
		r = f
	}
	if err := r.Lock(); err != nil {
		return nil, err
	}
	a := &Arena{opts: o, region: r, guard: NewGuard(), owner: &cellOwner{bugs: o.Bugs}, log: o.Logger, wantedBytes: wanted}
	a.Records.arena = a
	return a, nil
}

// Peek returns the session of the arena that an earlier process left, its progress and the arena's
// size. It reads only the header, so Previous may still reject the arena. The session is zero if the
// header is not valid for this node and boot. Call Peek before Previous.
func (a *Arena) Peek() (id Identity, p Progress, bytes int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	h, err := readHeader(a.region)
	if err != nil || (&verifier{region: a.region}).identity(h, a.opts) != nil {
		return Identity{}, Progress{}, 0
	}
	m := mapping{header: h, progress: a.region.Words(0, pageBytes)[wordBatchSent:wordBody]}
	return m.identity(), m.progressNow(), a.region.Size()
}

// Previous verifies the arena left by an earlier process and returns its identity. It returns
// ErrNone if there is no such arena, and an *UntrustedError if verification fails. If the arena is
// already in use, it returns the current identity.
func (a *Arena) Previous() (Identity, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closed {
		return Identity{}, ErrNotReady
	}
	if m := a.mem.Load(); m != nil {
		return m.identity(), nil
	}
	a.verified = nil
	if a.region.Size() == 0 {
		return Identity{}, ErrNone
	}
	m, err := verify(a.region, a.opts, a.guard, a.owner)
	if err != nil {
		return Identity{}, err
	}
	a.verified = m
	return m.identity(), nil
}

func (m *mapping) identity() Identity {
	return Identity{ClusterID: m.header.clusterID, BootstrapID: m.header.bootstrapID, Session: m.header.session, Incarnation: m.header.incarnation, Pass: m.header.pass}
}

// latest returns the mapping in use, or else the one that awaits Adopt, or nil. The caller must hold a.mu.
func (a *Arena) latest() *mapping { return cmp.Or(a.mem.Load(), a.verified) }

// Name returns the arena's file name, for use in messages.
func (a *Arena) Name() string { return a.region.Name() }

// Keys returns the number of keys in the arena. It also works between the calls to Previous and
// Adopt.
func (a *Arena) Keys() (n int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if m := a.latest(); m != nil {
		n = m.stats().Keys
	}
	return n
}

// Matches checks the arena against the cluster's section count and key spaces, and adds any spaces
// that the arena lacks. After an error, the caller must reset the arena.
func (a *Arena) Matches(sections uint32, spaces []terms.Space) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	m := a.latest()
	if m == nil {
		return ErrNotReady
	}
	if m.header.sections != sections {
		return fmt.Errorf("arena %s does not fit this cluster and must be reset: %d sections, the cluster has %d", a.region.Name(), m.header.sections, sections)
	}
	for _, sp := range *m.spaces.Load() {
		if sp == nil {
			continue
		}
		i := slices.IndexFunc(spaces, func(s terms.Space) bool { return s.ID == sp.ID })
		if i >= 0 && sp.Name == "" && sp.Kind == spaces[i].Kind {
			sp.Space = spaces[i] // no lock needed: no other goroutine uses sp yet
		}
		if i < 0 || sp.Layout() != spaces[i].Layout() {
			return fmt.Errorf("arena %s does not fit this cluster and must be reset: space %+v, the cluster has %+v", a.region.Name(), sp.Space, spaces)
		}
	}
	m.addSpaces(spaces)
	return nil
}

// Know adds key spaces that were created after the arena. It ignores those that the arena has.
func (a *Arena) Know(spaces []terms.Space) {
	if m := a.mem.Load(); m != nil {
		m.addSpaces(spaces)
	}
}

// Reset empties the arena and assigns it to the given session. It permanently disables all existing
// counters and waits for their current readers to finish.
func (a *Arena) Reset(id Identity, sections uint32, spaces []terms.Space) error {
	if err := checkShape(sections, spaces); err != nil {
		return err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closed {
		return ErrNotReady
	}
	a.verified = nil
	a.retire()
	b := body{
		cluster: a.opts.Cluster, node: a.opts.Node, bootID: a.opts.BootID, clusterID: id.ClusterID, bootstrapID: id.BootstrapID,
		session: id.Session, sections: sections, spaces: append([]terms.Space(nil), spaces...), pass: id.Pass,
		originMS: clock.NewSteady(a.opts.Clock, 0).OriginMS,
	}
	encoded := b.encode()
	bytes := headerBytesFor(encoded)
	front := frontBytesFor(bytes, sections)
	// Check the size limit here, so that a limit too small for any key fails at startup.
	if least := front + extentBytes; least > a.opts.MaxBytes {
		return &region.FullError{Path: a.region.Name(), Need: least, Limit: a.opts.MaxBytes}
	}
	if err := a.region.Clear(); err != nil {
		return err
	}
	if err := a.region.Grow(front); err != nil {
		return err
	}
	writeHeader(a.region, bytes, encoded, id.Incarnation)
	h, err := readHeader(a.region)
	if err != nil {
		return fmt.Errorf("reading back a new header: %w", err)
	}
	a.install(newMapping(h, a.region, a.guard, a.owner, a.opts.MaxBytes))
	a.log.Info("arena starts empty", zap.String("path", a.region.Name()),
		zap.Uint64("session", uint64(id.Session)), zap.Uint32("incarnation", uint32(id.Incarnation)))
	return nil
}

func (a *Arena) install(m *mapping) {
	m.clock = clock.NewSteady(a.opts.Clock, m.header.originMS)
	a.owner.intents.Store(&m.intents)
	a.mem.Store(m)
}

func checkShape(sections uint32, spaces []terms.Space) error {
	if sections == 0 {
		return errors.New("arena needs at least one section")
	}
	seen := map[terms.SpaceID]bool{}
	for _, s := range spaces {
		if seen[s.ID] || s.Kind != terms.KindUID && s.Kind != terms.KindName {
			return fmt.Errorf("arena cannot hold space %+v", s)
		}
		seen[s.ID] = true
	}
	return nil
}

// retire disables all counters, makes them unreachable, and waits for their readers to finish.
func (a *Arena) retire() {
	m := a.mem.Swap(nil)
	if m == nil {
		return
	}
	for _, s := range m.sections {
		s.mu.Lock()
		if epoch, _ := s.state(); epoch != 0 {
			s.set(epoch, true)
		}
		m.eachCell(s, func(c Cell) { c.Close() })
		s.mu.Unlock()
	}
	_ = a.guard.Wait(context.Background())
}

// Adopt starts using the arena that an earlier process left, and saves inc as the restart count.
// Call it after Previous has verified the arena and the stores have resumed its session. If the
// arena is already in use, Adopt only saves inc.
func (a *Arena) Adopt(inc terms.Incarnation) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	m := a.latest()
	if m == nil || a.closed {
		return ErrNotReady
	}
	m.header.incarnation = inc
	m.incarnation.Store(sealCount(uint32(inc), wordIncarnation))
	if a.verified == m {
		a.verified = nil
		a.install(m)
		a.Records.settle(m)
		a.log.Info("arena resumed", zap.String("path", a.region.Name()),
			zap.Uint64("session", uint64(m.header.session)), zap.Uint32("incarnation", uint32(inc)),
			zap.Int64("keys", m.stats().Keys))
	}
	return nil
}

// SetAside keeps the arena under another name for later inspection, so that no process resumes from
// it. Only the latest such copy is kept.
func (a *Arena) SetAside() (name string, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closed {
		return "", ErrNotReady
	}
	a.verified = nil
	a.retire()
	return a.region.SetAside()
}

// Close waits for current readers to finish and unlocks the arena. If remove is set, it also
// deletes the file, which is safe even while another process is opening it.
func (a *Arena) Close(remove bool) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closed {
		return nil
	}
	a.closed = true
	a.verified = nil
	a.mem.Store(nil)
	_ = a.guard.Wait(context.Background())
	return a.region.Close(remove)
}
