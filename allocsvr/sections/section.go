package sections

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/arena"
	"github.com/seqsvr/seqsvr/allocsvr/arena/region"
	"github.com/seqsvr/seqsvr/allocsvr/storelink"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
)

// State is a section's lifecycle state on this node: Absent → Serving → Closing → Absent. A section
// that arrives with its counters is Loading before it is Serving.
type State uint8

// The states of a section.
const (
	Absent State = iota
	Serving
	// Closing means that this node is giving up the section. It cannot serve the section again
	// unless the leader reassigns it in a later epoch.
	Closing
	// Loading means that this node is copying the section's counters from the stores.
	Loading
)

// Section is this process's state for one section. Its lock guards the lifecycle state and the
// pending reservations, and is never held while waiting. Every change to a key except a plain
// allocation holds the lock, so it cannot race with closing the section.
type Section struct {
	// open is true while callers may take numbers. It is set only in state Serving and with mu
	// held. Callers read it without the lock, inside the arena guard.
	open atomic.Bool
	_    [60]byte

	mu    sync.Mutex
	t     *Table
	no    terms.Section
	phase State
	epoch terms.Epoch // the current epoch, or the previous one if the section is not owned
	// The range reservations that are queued or in flight.
	reservations     map[terms.Key]*Reservation
	reservationsGrew bool
	// The gaps that have not been reported to a caller yet. A key with such a gap cannot use the
	// lock-free allocation path, which would skip the report.
	gaps map[terms.Key]Gap
	// The keys whose release the stores have not acknowledged yet.
	returning map[terms.Key]*keyRelease
	// The keys that are not served because the stores and the arena disagree about their counters.
	contradicted map[terms.Key]bool

	floors sweptSection
}

// Gap is a gap: the range of numbers skipped before the first number of a key's new reservation.
type Gap struct {
	From, To terms.Seq
	// The new reservation covers the numbers in (floor, bound].
	floor, bound terms.Seq
}

// gap returns the gap that a key's next number must report. That of a takeover is in the key's cell.
// The caller must hold sec.mu and the arena guard.
func (sec *Section) gap(k terms.Key) (Gap, bool) {
	if h, ok := sec.gaps[k]; ok {
		return h, true
	}
	cell, ok := sec.t.cfg.Arena.Find(k)
	if !ok {
		return Gap{}, false
	}
	from, floor, bound := cell.Gap()
	return Gap{From: from, To: floor, floor: floor, bound: bound}, from != 0
}

// No returns the index of the section.
func (sec *Section) No() terms.Section { return sec.no }

// Open reports whether callers may take numbers for the section's keys.
func (sec *Section) Open() bool { return sec.open.Load() }

// State returns the section's state and epoch.
func (sec *Section) State() (State, terms.Epoch) {
	sec.mu.Lock()
	defer sec.mu.Unlock()
	return sec.phase, sec.epoch
}

// Serving returns the epoch in which the section is served, or 0 if it is not served.
func (sec *Section) Serving() terms.Epoch {
	sec.mu.Lock()
	defer sec.mu.Unlock()
	if !sec.serving() {
		return 0
	}
	return sec.epoch
}

// The caller must hold sec.mu.
func (sec *Section) serving() bool { return sec.phase == Serving && !sec.t.lost.Load() }

// The caller must hold sec.mu.
func (sec *Section) servingAt(e terms.Epoch) bool { return sec.epoch == e && sec.serving() }

// Of returns the section of a key.
func (t *Table) Of(k terms.Key) *Section { return &t.sections[k.Section(uint32(len(t.sections)))] }

// All returns all sections, indexed by number, including those that this node does not own.
func (t *Table) All() []Section { return t.sections }

// Set returns the name of this node's Set.
func (t *Table) Set() string { return t.cfg.Set }

// Spaces returns the cluster's spaces as this node knows them.
func (t *Table) Spaces() *Spaces { return t.spaces.Load() }

// Closed returns nil if the Set is serving. Otherwise it returns the error for clients, which
// explains why the Set is closed and how to reopen it.
func (t *Table) Closed() *status.Failure { return t.closed.Load() }

// Serves reports whether this node serves the key's section and the key belongs to this Set. Call
// it while holding the arena guard, so that the key cannot be released before the caller is done.
func (t *Table) Serves(k terms.Key) bool { return t.Of(k).Open() && t.ranges.Load().Has(k) }

// Ranges returns the key ranges that may be served now. Until the routes are known it returns nil,
// which acts as an empty set.
func (t *Table) Ranges() *Ranges { return t.ranges.Load() }

// Ranges is an immutable set of the key ranges that this node may serve: those that the directory
// assigns to its Set, except ranges frozen for a migration. Checking it ensures that two Sets never
// serve the same key.
type Ranges struct {
	// whole is true if all keys may be served, so that no search is needed.
	whole bool
	// spaces holds the served ranges of each space, in a compact layout for searching.
	spaces []spaceRanges
	// These fields hold the directory's version, the ranges that it assigns to this Set, and the
	// ranges frozen for a migration.
	version     uint64
	own, frozen []sets.Range
}

// spaceRanges holds one space's sorted, disjoint ranges lo[i] to last[i].
type spaceRanges struct {
	space    terms.SpaceID
	lo, last []terms.Position
}

// Has reports whether the key may be served.
func (r *Ranges) Has(k terms.Key) bool {
	if r == nil {
		return false
	}
	return r.whole || r.search(k)
}

func (r *Ranges) search(k terms.Key) bool {
	p := k.Position()
	for i := range r.spaces {
		sp := &r.spaces[i]
		if sp.space != k.Space {
			continue
		}
		// Binary search for the last range that starts at or before the key's position.
		lo, n := 0, len(sp.lo)
		for n > 0 {
			half := n / 2
			if sp.lo[lo+half] <= p {
				lo += half + 1
				n -= half + 1
			} else {
				n = half
			}
		}
		return lo > 0 && p <= sp.last[lo-1]
	}
	return false
}

// Frozen reports whether the key is in a range frozen for a migration whose outcome is not yet
// known.
func (r *Ranges) Frozen(k terms.Key) bool {
	if r == nil {
		return false
	}
	return slices.ContainsFunc(r.frozen, func(f sets.Range) bool { return f.Contains(k.Space, k.Position()) })
}

// Here checks whether this node can serve the key now, and if so returns the epoch of the key's
// section. Otherwise it returns 0, with either a condition to wait for or a failure.
func (t *Table) Here(k terms.Key) (terms.Epoch, Wait, *status.Failure) {
	sec := t.Of(k)
	sec.mu.Lock()
	defer sec.mu.Unlock()
	e, wait, fail := sec.here(k)
	if closed := t.Closed(); e != 0 && closed != nil {
		return 0, Wait{}, closed
	}
	return e, wait, fail
}

// here checks whether this node owns the key and may serve it now. It does not check whether the
// whole Set has stopped serving. The caller must hold sec.mu.
func (sec *Section) here(k terms.Key) (terms.Epoch, Wait, *status.Failure) {
	switch ours := sec.t.ranges.Load(); {
	case ours.Frozen(k):
		return 0, Wait{Late: ErrMoving}, nil
	case sec.serving() && ours.Has(k):
		return sec.epoch, Wait{}, nil
	}
	fail, stay := sec.redirect(k)
	if !stay {
		return 0, Wait{}, fail
	}
	return 0, Wait{Passing: true, Late: fail}, nil
}

// redirect builds the NOT_OWNER failure for a key that this node does not serve. The failure names
// the owner, if known. The second result is true if the new owner is not known yet, so that the
// caller should wait briefly. The caller must hold sec.mu.
func (sec *Section) redirect(k terms.Key) (fail *status.Failure, stay bool) {
	t := sec.t
	// Load the route table once, so that the answer comes from a single version.
	routes := t.cfg.Routes.Load()
	if !routes.Known() {
		return ErrNotOwner, !t.lost.Load()
	}
	r, err := routes.Lookup(k)
	switch {
	case err != nil:
		return status.Refusef(seqpb.Code_CODE_NOT_OWNER, "%v", err), false
	case r.Set != t.cfg.Set && !r.Owned():
		return status.Refusef(seqpb.Code_CODE_NOT_OWNER, "the key is served by set %s; its owners are known to its stores %v", r.Set, routes.Set(r.Set).Stores), false
	case r.Owned() && r.Owner.Session != t.cfg.Session && r.Owner.Addr != t.cfg.Addr:
	case t.lost.Load() || r.Owned() && r.Owner.Session != t.cfg.Session:
		// The routes may still name this node's previous session as the owner. No node serves the
		// section until that session's lease expires.
		return ErrNotOwner, false
	default:
		return ErrNotOwner, r.Owned() || sec.phase == Closing
	}
	return &status.Failure{
		Code: seqpb.Code_CODE_NOT_OWNER, Owner: r.Owner.Addr, Set: r.Set, Epoch: r.Epoch,
		Message: "the key is served by " + r.Owner.ID + " of set " + r.Set,
	}, false
}

// Wait describes what a blocked call must wait for before it retries. If neither Wait.End nor
// Wait.Until is set, the call waits until this node's sections or key ranges change.
type Wait struct {
	// End is closed when the pending reservation or release finishes.
	End <-chan struct{}
	// Reservation is the pending range reservation, if the key is waiting for one.
	Reservation *Reservation
	// Room is true if the call must wait for free memory in the arena.
	Room bool
	// Passing is true while the section is being handed over.
	Passing bool
	// Until is the time at which the call must retry at the latest. Zero means no time limit.
	Until time.Time
	// Late is the error for a call that times out during this wait. Nil selects a generic error.
	Late *status.Failure
}

// Allocation failures that have no per-call details, so that all calls can share one value.
var (
	ErrExhausted = &status.Failure{Code: seqpb.Code_CODE_EXHAUSTED, Message: fmt.Sprintf("the key has fewer numbers left below %d than were asked for", terms.MaxSeq)}
	ErrStopping  = &status.Failure{Code: seqpb.Code_CODE_UNAVAILABLE, Message: "this node is stopping"}
	ErrNotOwner  = &status.Failure{Code: seqpb.Code_CODE_NOT_OWNER, Message: "no owner of the key's section is known; fetch the routes and try again"}
	ErrMoving    = &status.Failure{Code: seqpb.Code_CODE_NOT_READY, Message: "the key's range is moving from one set to another; try again"}
	ErrUntrusted = &status.Failure{Code: seqpb.Code_CODE_UNAVAILABLE, Message: "the stores' record of the key conflicts with this node's arena; see this node's log"}
)

// movingPause is the delay before retrying a key that the stores rejected because it is migrating.
// A routing update ends the delay early.
const movingPause = 10 * time.Millisecond

var ready = func() <-chan struct{} { c := make(chan struct{}); close(c); return c }()

// Acquire prepares a key to issue n numbers, usually by requesting a range reservation, and returns
// what the caller must wait for. A caller that retries passes the reservation that it last waited
// for. The order of the checks in this function matters.
func (t *Table) Acquire(k terms.Key, n terms.Seq, last *Reservation) (Wait, *status.Failure) {
	sec := t.Of(k)
	sec.mu.Lock()
	defer sec.mu.Unlock()
	switch {
	case last != nil && notify.Closed(last.done) && last.fail != nil:
		return Wait{}, last.fail
	case last != nil && notify.Closed(last.done) && last.moving:
		// This node's routes are out of date. Wait briefly for an update before retrying.
		return Wait{Until: time.Now().Add(movingPause), Late: ErrMoving}, nil
	}
	if e, wait, fail := sec.here(k); e == 0 {
		return wait, fail
	}
	switch closed := t.Closed(); {
	case closed != nil:
		return Wait{}, closed
	case sec.contradicted[k]:
		return Wait{}, ErrUntrusted
	case sec.returning[k] != nil:
		return Wait{End: sec.returning[k].done}, nil
	}
	defer t.cfg.Arena.Guard().Enter().Exit()
	// Allocate the key's memory first, so that no numbers are reserved for a key that does not fit.
	cell, err := t.cfg.Arena.Ensure(k)
	if err != nil {
		if _, ok := errors.AsType[*region.FullError](err); ok {
			return Wait{Room: true, Late: ArenaFailure(err)}, nil
		}
		return Wait{}, ArenaFailure(err)
	}
	cur, bound, closed := cell.Load()
	if h, ok := sec.gap(k); ok {
		cur, bound = h.floor, h.bound
	}
	switch {
	case closed && bound == 0:
		sec.t.cfg.Arena.Free(k) // The key issued no numbers, so there is nothing to release.
		return Wait{End: ready}, nil
	case closed:
		// The process restarted while releasing this key, so release it again.
		ev := sec.closeKey(k, cell)
		if err := t.cfg.Queue.Submit(storelink.Release, ev); err != nil {
			return Wait{}, submitFailure(err)
		}
		return Wait{End: ev.done}, nil
	case bound != 0 && terms.MaxSeq-cur < n:
		return Wait{}, ErrExhausted
	case bound != 0 && bound-cur >= n:
		return Wait{End: ready}, nil
	}
	// Concurrent calls may have taken numbers that were reserved for this call. If so, reserve
	// extra this time: twice as many as they took, up to the maximum reservation size. This keeps
	// small calls from starving a large one.
	var spare terms.Seq
	if last != nil {
		if spare = last.spare; last.asked >= n+spare && bound != 0 {
			spare = min(2*(spare+n-(bound-cur)), t.Spaces().of(k).Largest())
		}
	}
	return sec.reserve(k, min(n+spare, terms.MaxSeq), spare)
}

// TakeFirst allocates the first n numbers after a gap, and returns the gap so that it can be
// reported. Later allocations for the key can use the lock-free path.
//
// It returns 0 and no failure if there is no gap to report or fewer than n numbers are reserved.
// The caller must hold the arena guard and have checked the lease.
func (t *Table) TakeFirst(in arena.Token, k terms.Key, n terms.Seq, take func(floor, bound terms.Seq) (terms.Seq, *status.Failure)) (terms.Seq, Gap, *status.Failure) {
	sec := t.Of(k)
	sec.mu.Lock()
	defer sec.mu.Unlock()
	h, ok := sec.gap(k)
	if !ok || !sec.serving() || h.bound-h.floor < n {
		return 0, Gap{}, nil
	}
	first, fail := take(h.floor, h.bound)
	if first == 0 || fail != nil {
		return 0, Gap{}, fail
	}
	delete(sec.gaps, k)
	t.taken.add(in, sec.no, uint64(n))
	t.cfg.Count.Discontinuities.Add(1)
	return first, h, nil
}

// Took records that n numbers were issued for a key. If few reserved numbers remain, it locks the
// section and starts a prefetch. The caller must hold the arena guard.
func (t *Table) Took(in arena.Token, sec *Section, k terms.Key, n, left terms.Seq) {
	t.taken.add(in, sec.no, uint64(n))
	if st := t.Spaces().of(k); left < st.half && st.runsLow(k, left, n) {
		sec.prefetch(k)
	}
}

// Counters of the numbers issued in each section. They are striped, because contention on one
// shared cache line would dominate the cost of an allocation.
type taken [takenStripes][]atomic.Uint64 // indexed by stripe, then section

const takenStripes = 16

func newTaken(sections uint32) *taken {
	var t taken
	for i := range t {
		t[i] = make([]atomic.Uint64, sections)
	}
	return &t
}

func (t *taken) add(in arena.Token, no terms.Section, n uint64) {
	t[in.Stripe()%takenStripes][no].Add(n)
}

// Taken returns how many numbers this session has issued in the section. The count never decreases,
// and includes every allocation for which Table.Took has returned.
func (sec *Section) Taken() (n uint64) {
	for i := range sec.t.taken {
		n += sec.t.taken[i][sec.no].Load()
	}
	return n
}
