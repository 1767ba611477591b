package arena

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/KimMachineGun/automemlimit/memlimit"
	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/allocsvr/arena/region"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// Options of an arena.
type Options struct {
	// Path of the file; "" is DefaultPath.
	Path string
	// Cluster and Node are names: an arena of another is not trusted.
	Cluster, Node string
	// MaxBytes the arena may take; 0 is DefaultMaxBytes or, for a file, half of the cgroup's
	// memory limit if that is less. The file system's free space limits it too.
	MaxBytes int64
	// HugePages has the file in huge pages, where the kernel gives them.
	HugePages bool
	// BootID identifies this run of the machine; "" asks the kernel.
	BootID string
	// Region is where the memory is; nil maps Path.
	Region region.Region
	Logger *zap.Logger
	Bugs   Bugs
}

// DefaultMaxBytes is room for some 67 million neighbouring uids.
const DefaultMaxBytes = 1 << 30

// Bugs switches single protections off, to show that the simulation notices. The zero value is correct.
type Bugs struct {
	// TrustAnyArena takes over whatever can be read at all.
	TrustAnyArena bool
	// CloseWithoutBit closes a key by max = cur only, so that a late answer opens it again.
	CloseWithoutBit bool
	// KeepSectionOpenable opens a closed section, and its keys, at the same epoch again.
	KeepSectionOpenable bool
}

// Identity says whose numbers an arena has.
type Identity struct {
	ClusterID string
	// Founding of the Set; empty: of a store group that knows of none.
	Founding    string
	Session     terms.SessionID
	Incarnation terms.Incarnation
	// Pass is the session's, and its secret.
	Pass string
}

// Arena is the counters of one AllocSvr. All methods may be called at any time
// from any goroutine, but for Previous, Reset, Adopt and Close, which are their
// owner's and come one at a time.
type Arena struct {
	opts   Options
	region region.Region
	guard  *Guard
	owner  *cellOwner
	log    *zap.Logger
	// wantedBytes is the limit before the cgroup and the file system reduce it.
	wantedBytes int64

	mem atomic.Pointer[memory]
	// Records are kept beside the counters.
	Records Records

	mu       sync.Mutex
	verified *memory
	closed   bool
}

// Open creates or maps the arena and takes its lock; *InUseError if another
// process has it. It trusts nothing: then call Previous, and Adopt or Reset.
func Open(o Options) (*Arena, error) {
	wanted := o.MaxBytes
	if o.MaxBytes <= 0 {
		o.MaxBytes, wanted = DefaultMaxBytes, DefaultMaxBytes
		if o.Region == nil {
			o.MaxBytes = defaultLimit(memlimit.FromCgroup)
		}
	}
	if o.Logger == nil {
		o.Logger = zap.NewNop()
	}
	if o.Path == "" {
		o.Path = region.DefaultPath(o.Cluster, o.Node, "arena")
	}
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

// Previous says whose arena a dead process left, after verifying all of it. The
// error is ErrNone if there is none, or an *UntrustedError that says why it cannot
// be used. Of an arena in use it gives the present identity.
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

func (m *memory) identity() Identity {
	return Identity{ClusterID: m.header.clusterID, Founding: m.header.founding, Session: m.header.session, Incarnation: m.header.incarnation, Pass: m.header.pass}
}

// Name is that of the file, for messages.
func (a *Arena) Name() string { return a.region.Name() }

// Keys is how many there are in the arena in use, or else in the one that Previous verified.
func (a *Arena) Keys() (n int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	m := a.mem.Load()
	if m == nil {
		m = a.verified
	}
	if m != nil {
		n = m.stats().Keys
	}
	return n
}

// Matches tells whether what Previous verified was made for this division and these
// spaces, or for fewer: then it gets room for the others. Else it must be reset.
func (a *Arena) Matches(sections uint32, spaces []terms.Space) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	m := a.verified
	if m == nil {
		m = a.mem.Load()
	}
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
			sp.Space = spaces[i] // known by its keys alone until now; nobody reads it yet
		}
		if i < 0 || sp.Layout() != spaces[i].Layout() {
			return fmt.Errorf("arena %s does not fit this cluster and must be reset: space %+v, the cluster has %+v", a.region.Name(), sp.Space, spaces)
		}
	}
	m.know(spaces)
	return nil
}

// Know makes room for spaces that were added to the cluster.
func (a *Arena) Know(spaces []terms.Space) {
	if m := a.mem.Load(); m != nil {
		m.know(spaces)
	}
}

// Reset starts empty, as the given session. Cells found before are closed for
// good; it waits for the guards entered before.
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
		cluster: a.opts.Cluster, node: a.opts.Node, bootID: a.opts.BootID, clusterID: id.ClusterID, founding: id.Founding,
		session: id.Session, sections: sections, spaces: append([]terms.Space(nil), spaces...), pass: id.Pass,
	}
	encoded := b.encode()
	bytes := headerBytesFor(encoded)
	front := frontBytesFor(bytes, sections)
	// An arena that would never hold a key is refused now, not at its first call.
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
	a.install(newMemory(h, a.region, a.guard, a.owner, a.opts.MaxBytes))
	a.log.Info("arena starts empty", zap.String("path", a.region.Name()),
		zap.Uint64("session", uint64(id.Session)), zap.Uint32("incarnation", uint32(id.Incarnation)))
	return nil
}

func (a *Arena) install(m *memory) {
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

// retire makes the present content unreachable and waits until nobody uses it.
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
		m.list(s).each(m, func(_ terms.Key, c Cell) bool { c.Close(); return true })
		s.mu.Unlock()
	}
	_ = a.guard.Wait(context.Background())
}

// Adopt takes over what Previous verified, after StoreSvr confirmed the resumption
// as the given incarnation. On an arena in use it only notes the incarnation.
func (a *Arena) Adopt(inc terms.Incarnation) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	m := a.mem.Load()
	if m == nil {
		m = a.verified
	}
	if m == nil || a.closed {
		return ErrNotReady
	}
	m.header.incarnation = inc
	a.region.Words(0, pageBytes)[wordIncarnation].Store(sealCount(uint32(inc), wordIncarnation))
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

// SetAside keeps what is there under another name, for whoever wants to look at it, and
// leaves nothing to resume from. One such copy is kept: the last.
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

// Close gives the arena up; with remove, its file too, safely against another
// process that is just opening it. It waits for the guards entered before.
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
