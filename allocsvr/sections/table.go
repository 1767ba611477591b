package sections

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/allocsvr/arena"
	"github.com/seqsvr/seqsvr/allocsvr/requestid"
	"github.com/seqsvr/seqsvr/allocsvr/storelink"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/router"
	"github.com/seqsvr/seqsvr/sets"
)

// Config of a Table. All but DialPeer and Bugs is needed.
type Config struct {
	// ClusterID, Set, Session, Spaces and the number of Sections are as the leader said.
	ClusterID, Set string
	Session        terms.SessionID
	// Pass is the session's.
	Pass     []byte
	Spaces   []terms.Space
	Sections uint32
	// Addr is this node's own.
	Addr string

	Arena  *arena.Arena
	Queue  *storelink.Queue
	Window *requestid.Window
	Routes *router.Hub
	// Steps says how far raises of a space's keys go.
	Steps func(terms.Space) Steps
	// DialPeer reaches the next owners of sections; nil: they get no request ids.
	DialPeer requestid.DialPeer
	Count    *Counters
	Logger   *zap.Logger

	// Changed wakes callers who wait for something about sections to change.
	Changed func()
	// Abandon gives the session up. It is false if there is nobody to tell.
	Abandon func(reason string) bool

	Bugs Bugs
}

// Bugs switches single rules off, so that tests can show that they would
// notice. Never set outside tests.
type Bugs struct {
	// IgnoreLease serves after the lease has run out.
	IgnoreLease bool
	// HandBackBeforeClose hands keys back while callers still take numbers, and closes after it.
	HandBackBeforeClose bool
	// ReopenClosing serves a section again, in the same epoch, when the leader stops revoking it.
	ReopenClosing bool
	// ForgetBeforeAck forgets keys when their hand-back was sent, not when it was acknowledged.
	ForgetBeforeAck bool
	// ServeFrozen goes on serving a range that is leaving for another Set, and says
	// that nothing of it is held.
	ServeFrozen bool
	// WarmWithoutRaise issues numbers of keys that a section's last owner held without asking the store.
	WarmWithoutRaise bool
	// WarmWithoutHole raises such keys after a loss, and tells nobody what the loss cost them.
	WarmWithoutHole bool
	Arena           arena.Bugs
}

// Table is everything that belongs to one session. A new session has a new table;
// nothing of the old one is served or sent again.
type Table struct {
	cfg      Config
	log      *zap.Logger
	spaces   atomic.Pointer[Spaces]
	sections []Section
	taken    *taken
	manager  *manager
	// stage has the request ids of sections that are about to come.
	stage *requestid.Stage
	// lost is set, for good, before anything of the table is dropped.
	lost atomic.Bool
	// ranges is what may be served, by the newest routes known and what is frozen;
	// nil while no routes are known, then nothing is served.
	ranges atomic.Pointer[Ranges]
	// rangesMu orders the changes of ranges. frozen are those that are leaving, and left
	// all that were since the map that is known;
	// gained is, per section, when keys came into the Set last, in Unix ms.
	rangesMu sync.Mutex
	frozen   []sets.Range
	left     []sets.Range
	gained   []uint64
	// told: a directive has been carried out, so that "owns nothing" is knowledge.
	told atomic.Bool
	// by is when all is to be handed back; nil: there is no hurry.
	by     atomic.Pointer[time.Time]
	closed atomic.Pointer[status.Failure] // see Closed
}

// New has the sections of a session that has just begun, or was resumed. Close ends it.
func New(cfg Config) *Table {
	t := &Table{
		cfg: cfg, log: cfg.Logger, sections: make([]Section, cfg.Sections),
		stage: requestid.NewStage(cfg.ClusterID, cfg.Session, cfg.Pass, cfg.Sections), taken: newTaken(cfg.Sections),
		gained: make([]uint64, cfg.Sections),
	}
	t.spaces.Store(&Spaces{})
	t.know(cfg.Spaces)
	for i := range t.sections {
		t.sections[i].t, t.sections[i].no = t, terms.Section(i)
	}
	if routes := cfg.Routes.Load(); routes.Known() && routes.ClusterID == cfg.ClusterID {
		t.learn(routes, true)
	}
	t.manager = newManager(t)
	return t
}

// Lose drops the sections: nothing of them is served once this returned.
func (t *Table) Lose() {
	t.lost.Store(true)
	for i := range t.sections {
		t.sections[i].gone()
	}
}

// Lost tells whether the sections were dropped.
func (t *Table) Lost() bool { return t.lost.Load() }

// Close drops the sections. Nothing touches the arena for them any more.
func (t *Table) Close() {
	t.Lose()
	t.manager.close()
}

// Session that the sections belong to.
func (t *Table) Session() terms.SessionID { return t.cfg.Session }

// know takes up the spaces that were added or switched. They have room in the arena
// before a key of theirs can come.
func (t *Table) know(all []terms.Space) {
	if old := t.Spaces(); newer(all, old.all) {
		t.cfg.Arena.Know(all)
		t.spaces.Store(old.with(all, t.cfg.Steps))
	}
}

// newer reports whether a list of spaces is a later one than old.
func newer(all, old []terms.Space) bool {
	if len(all) != len(old) {
		return len(all) > len(old)
	}
	for i := range all {
		if all[i].SwitchedMS > old[i].SwitchedMS {
			return true
		}
	}
	return false
}

// Stage has the request ids of sections that are about to come.
func (t *Table) Stage() *requestid.Stage { return t.stage }

// Directed takes over what the leader wants now.
func (t *Table) Directed(d *seqpb.Directive) {
	var closed *status.Failure
	if d.Closed != "" {
		closed = status.Refusef(seqpb.Code_CODE_NOT_READY, "%s", d.Closed)
	}
	t.closed.Store(closed)
	k := t.manager
	k.mu.Lock()
	k.directive = d
	k.mu.Unlock()
	k.nudge()
}

// Hurry shortens the rests between sections that are handed back, for all to be gone by then.
func (t *Table) Hurry(by time.Time) { t.by.Store(&by) }

// Held takes keys that the leader found reserved. Those of exact spaces are released. The others
// were a lost owner's, and are reserved anew once the directive with their sections is carried out.
func (t *Table) Held(keys []terms.Key) {
	k := t.manager
	k.mu.Lock()
	k.held = append(k.held, keys...)
	k.mu.Unlock()
	k.nudge()
}

// CarriedOut is the version of the last directive that was carried out, in so far as it
// does not take the store's help.
func (t *Table) CarriedOut() uint64 { return t.manager.carried.Load() }

// Told tells whether a directive was carried out: then what is not served is not ours.
func (t *Table) Told() bool { return t.told.Load() }

// Routed takes up the newest routes, and spaces that came with them.
func (t *Table) Routed() { t.RoutedWith(t.cfg.Routes.Load().Spaces) }

// RoutedWith is Routed with the spaces of the leader's message, which may have none. After a
// rollback of the stores, the route table can hold spaces and switches that the leader has lost.
func (t *Table) RoutedWith(spaces []terms.Space) {
	t.know(spaces)
	t.learn(t.cfg.Routes.Load(), false)
}

// learn takes routes into the ranges. Before keys are served that were not the Set's, the
// windows of their sections are told: what they remember of them begins there. first: the
// routes are what a process before this one knew, at the least.
func (t *Table) learn(routes *router.Table, first bool) {
	t.rangesMu.Lock()
	defer t.rangesMu.Unlock()
	next, now := rangesOf(routes, t.cfg.Set, t.frozen), uint64(time.Now().UnixMilli())
	if !first {
		for _, r := range slices.Concat(t.ranges.Load().gained(next), t.returned(next)) {
			eachSection(r, len(t.sections), func(no terms.Section) {
				t.gained[no] = now
				t.sections[no].left.Add(1)
				t.cfg.Window.NotBefore(no, now)
			})
		}
	}
	t.ranges.Store(next)
}

// returned are ranges that may have been at another Set and back between two maps that
// were heard of here. It needs rangesMu.
func (t *Table) returned(next *Ranges) (back []sets.Range) {
	was := t.ranges.Load()
	if was == nil || next.version == was.version {
		return nil
	}
	if next.version > was.version+1 {
		back = slices.DeleteFunc(t.left, func(r sets.Range) bool { return !sets.OverlapAny(next.own, r) })
	}
	t.left = slices.Clone(t.frozen)
	return back
}

// freeze has nothing served of the frozen ranges, and of no others that were.
func (t *Table) freeze(frozen []sets.Range) {
	t.rangesMu.Lock()
	defer t.rangesMu.Unlock()
	t.frozen, t.left = frozen, sets.Normal(slices.Concat(t.left, frozen))
	if t.ranges.Load() != nil {
		t.ranges.Store(rangesOf(t.cfg.Routes.Load(), t.cfg.Set, frozen))
	}
}

// gainedAt is when keys of the section came into the Set last; 0 for never.
func (t *Table) gainedAt(no terms.Section) uint64 {
	t.rangesMu.Lock()
	defer t.rangesMu.Unlock()
	return t.gained[no]
}

// Counters count since the start, for all sessions. None is touched by a call that is served warm.
type Counters struct {
	// Raises that a caller waited for, and Prefetches that nobody did.
	Raises, Prefetches atomic.Uint64
	// Discontinuities are holes that were given to callers, Released are sections.
	Discontinuities, Released atomic.Uint64
	// Exact are the numbers of exact spaces that were issued through this node.
	Exact atomic.Uint64
	// Evicted are keys that were handed back one by one, Returning those on their way.
	Evicted   atomic.Uint64
	Returning atomic.Int64
	// Windows of request ids: sent to a next owner, not sent for want of an answer, and taken over from a last one.
	WindowsSent, WindowsUnsent, WindowsTaken atomic.Uint64
}

func rangesOf(t *router.Table, set string, frozen []sets.Range) *Ranges {
	r := &Ranges{version: t.Map.Version, whole: t.Known() && len(frozen) == 0, own: sets.Normal(t.Map.Owned(set)), frozen: frozen}
	for _, e := range t.Map.Entries {
		r.whole = r.whole && e.Set == set
	}
	served := r.own
	for _, f := range frozen {
		served = sets.Without(served, f)
	}
	for _, s := range served {
		if n := len(r.spaces); n == 0 || r.spaces[n-1].space != s.Space {
			r.spaces = append(r.spaces, spaceRanges{space: s.Space})
		}
		sp := &r.spaces[len(r.spaces)-1]
		sp.lo, sp.last = append(sp.lo, s.Lo), append(sp.last, s.Last)
	}
	return r
}

// gained lists what next has of the map and r has not: keys whose past is unknown
// here. Without an r, one that has served nothing, all of a map that was ever
// changed counts.
func (r *Ranges) gained(next *Ranges) []sets.Range {
	if r == nil {
		if next.version <= 1 {
			return nil
		}
		return next.own
	}
	more := next.own
	for _, o := range r.own {
		more = sets.Without(more, o)
	}
	return more
}

// eachSection calls f with the sections that a range has positions of.
func eachSection(r sets.Range, sections int, f func(terms.Section)) {
	first, last := uint64(r.Lo)>>terms.BlockShift, uint64(r.Last)>>terms.BlockShift
	n := uint64(sections)
	if last-first < n {
		n = last - first + 1
	}
	for i := range n {
		f(terms.Section((first + i) % uint64(sections)))
	}
}
