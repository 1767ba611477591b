package sections

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/arena"
	"github.com/seqsvr/seqsvr/allocsvr/arena/region"
	"github.com/seqsvr/seqsvr/allocsvr/storelink"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
)

// State of a section's life here: Absent → Serving → Closing → Absent.
type State uint8

// The states of a section.
const (
	Absent State = iota
	Serving
	// Closing is one-way: the section is served again only in another epoch.
	Closing
)

// Section is one section as this process has it. Its lock guards its life and its raises
// under way, and is never held while waiting. Opening it and every change of a cell but
// Take happen under it, so that a close which holds it sees all or nothing of them.
type Section struct {
	// open: callers may take numbers. It is set only while the state is Serving, and
	// only with mu held; callers read it without, inside the arena's guard.
	open atomic.Bool
	_    [60]byte

	mu    sync.Mutex
	t     *Table
	no    terms.Section
	phase State
	epoch terms.Epoch // of the phase; of the last one when absent
	// raises has those queued or under way, at most one a key.
	raises     map[terms.Key]*Raise
	raisesGrew bool
	// holes has the keys that were acquired with a hole which no caller was told
	// of yet. They have nothing in the arena, so the hot path does not find them.
	holes map[terms.Key]Hole
	// returning has the closed keys whose hand-back is not acknowledged; see handback.go.
	returning map[terms.Key]*handBack
	// doubted keys stay closed: the store group contradicts the arena.
	doubted map[terms.Key]bool

	// left counts the keys that were forgotten here, and the times when keys came into the
	// Set; see Left.
	left atomic.Uint32
}

// Hole is what is missing before the first number of a key that was acquired anew.
type Hole struct {
	From, To terms.Seq
	// floor and bound of the key.
	floor, bound terms.Seq
}

// No is the section's number.
func (sec *Section) No() terms.Section { return sec.no }

// Open tells whether callers may take numbers of the section's keys.
func (sec *Section) Open() bool { return sec.open.Load() }

// State of the section, and its epoch.
func (sec *Section) State() (State, terms.Epoch) {
	sec.mu.Lock()
	defer sec.mu.Unlock()
	return sec.phase, sec.epoch
}

// Serving is the epoch in which the section serves; 0 if it does not.
func (sec *Section) Serving() terms.Epoch {
	sec.mu.Lock()
	defer sec.mu.Unlock()
	if !sec.serving() {
		return 0
	}
	return sec.epoch
}

// serving needs mu.
func (sec *Section) serving() bool { return sec.phase == Serving && !sec.t.lost.Load() }

// servingAt needs mu.
func (sec *Section) servingAt(e terms.Epoch) bool { return sec.epoch == e && sec.serving() }

// Left changes when what was known of a key that is not held here may be out of date: it may
// have been acquired, used, handed back and forgotten since, or it was another Set's.
func (sec *Section) Left() uint32 { return sec.left.Load() }

// Of is the section of a key.
func (t *Table) Of(k terms.Key) *Section { return &t.sections[k.Section(uint32(len(t.sections)))] }

// All are the sections by their numbers, also those that are not here.
func (t *Table) All() []Section { return t.sections }

// Set that this node is of.
func (t *Table) Set() string { return t.cfg.Set }

// Spaces of the cluster, as far as they are known.
func (t *Table) Spaces() *Spaces { return t.spaces.Load() }

// Closed is what callers are told while the Set is closed: why, and what opens it. nil: it is open.
func (t *Table) Closed() *status.Failure { return t.closed.Load() }

// Serves tells whether the key's section is open here and its range is ours. Ask inside
// the arena's guard: whoever closes either of them waits until those inside have left.
func (t *Table) Serves(k terms.Key) bool { return t.Of(k).Open() && t.ranges.Load().Has(k) }

// Ranges are what may be served now; nil, of which nothing is, while no routes are known.
func (t *Table) Ranges() *Ranges { return t.ranges.Load() }

// Ranges is what may be served here of all positions: what the Set map gives to
// the Set, without what is frozen for a move to another. Two Sets must never serve
// one key. It is not changed once made.
type Ranges struct {
	// whole: every position of every space may be served, so that no key needs a look.
	whole bool
	// spaces has the served ranges of each space, for a search that touches little memory.
	spaces []spaceRanges
	// version is the map's, and own is the Set's by it; frozen is a part of it, or was until a moment ago.
	version     uint64
	own, frozen []sets.Range
}

// spaceRanges are ascending and do not overlap: lo[i]..last[i].
type spaceRanges struct {
	space    terms.SpaceID
	lo, last []terms.Position
}

// Has tells whether the key may be served.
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
		// The last range that starts at or before the position is the only candidate.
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

// Frozen: the key is on its way to another Set, or stays after all; it is not
// known yet which.
func (r *Ranges) Frozen(k terms.Key) bool {
	if r == nil {
		return false
	}
	for _, f := range r.frozen {
		if f.Contains(k.Space, k.Position()) {
			return true
		}
	}
	return false
}

// Here is the epoch in which the key is served here, while the Set is open. Else it is 0, with
// what to wait for, or why not to.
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

// here is Here, whether the Set is open or not. It needs sec.mu.
func (sec *Section) here(k terms.Key) (terms.Epoch, Wait, *status.Failure) {
	switch ours := sec.t.ranges.Load(); {
	case ours.Frozen(k):
		return 0, Wait{Late: ErrMoving}, nil
	case sec.serving() && ours.Has(k):
		return sec.epoch, Wait{}, nil
	}
	fail, stay := sec.elsewhere(k)
	if !stay {
		return 0, Wait{}, fail
	}
	return 0, Wait{Passing: true, Late: fail}, nil
}

// elsewhere says where a key is served that is not served here. stay: nobody
// else is known to serve it, and the section is about to be ours, or about to be
// somebody else's, so that waiting a little is better than being sent away. It
// needs sec.mu.
func (sec *Section) elsewhere(k terms.Key) (fail *status.Failure, stay bool) {
	t := sec.t
	// One look at the table, or an answer would come of two halves of it.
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
		// Also when it is a session that a process before us had: nobody serves it
		// until its lease has run out.
		return ErrNotOwner, false
	default:
		return ErrNotOwner, r.Owned() || sec.phase == Closing
	}
	return &status.Failure{
		Code: seqpb.Code_CODE_NOT_OWNER, Owner: r.Owner.Addr, Set: r.Set, Epoch: r.Epoch,
		Message: "the key is served by " + r.Owner.ID + " of set " + r.Set,
	}, false
}

// Wait is what to wait for before a key is looked at again. If it has neither an end nor
// a time, it is for news of sections and ranges.
type Wait struct {
	// End of a raise or of a hand-back.
	End <-chan struct{}
	// Raise under way, if it is that.
	Raise *Raise
	// Room in the arena.
	Room bool
	// Passing: the section changes hands this moment.
	Passing bool
	// Until is when to look again at the latest; zero: with the next news.
	Until time.Time
	// Late is the failure if the caller's time runs out; nil: the usual.
	Late *status.Failure
}

// Why a key gets no numbers here. Those without particulars are shared.
var (
	ErrExhausted = &status.Failure{Code: seqpb.Code_CODE_EXHAUSTED, Message: fmt.Sprintf("the key has fewer numbers left below %d than were asked for", terms.MaxSeq)}
	ErrStopping  = &status.Failure{Code: seqpb.Code_CODE_UNAVAILABLE, Message: "this node is stopping"}
	ErrNotOwner  = &status.Failure{Code: seqpb.Code_CODE_NOT_OWNER, Message: "no owner of the key's section is known; fetch the routes and try again"}
	ErrMoving    = &status.Failure{Code: seqpb.Code_CODE_NOT_READY, Message: "the key's range is moving from one set to another; try again"}
	ErrUntrusted = &status.Failure{Code: seqpb.Code_CODE_UNAVAILABLE, Message: "the store group contradicts this node's memory of the key; see its log"}
)

// movingPause is the time until a key is asked for again that the store refused since its
// range is moving. News of the ranges end it sooner.
const movingPause = 10 * time.Millisecond

// now is for keys that can be looked at again at once.
var now = func() <-chan struct{} { c := make(chan struct{}); close(c); return c }()

// Acquire starts what brings a key n numbers, and says what to wait for. last is the
// raise that the caller has waited for, if any. The order of the cases is their meaning.
func (t *Table) Acquire(k terms.Key, n terms.Seq, last *Raise) (Wait, *status.Failure) {
	sec := t.Of(k)
	sec.mu.Lock()
	defer sec.mu.Unlock()
	switch {
	case last != nil && last.isDone() && last.fail != nil:
		return Wait{}, last.fail
	case last != nil && last.isDone() && last.moving:
		// The store knows more of the ranges than we do: look again when we may have heard.
		return Wait{Until: time.Now().Add(movingPause), Late: ErrMoving}, nil
	}
	if e, wait, fail := sec.here(k); e == 0 {
		return wait, fail
	}
	switch closed := t.Closed(); {
	case closed != nil:
		return Wait{}, closed
	case sec.doubted[k]:
		return Wait{}, ErrUntrusted
	case sec.returning[k] != nil:
		return Wait{End: sec.returning[k].done}, nil
	}
	defer t.cfg.Arena.Guard().Enter().Exit()
	// Room for the key first: what cannot be kept must not be acquired.
	cell, err := t.cfg.Arena.Ensure(k)
	if err != nil {
		var full *region.FullError
		if errors.As(err, &full) {
			return Wait{Room: true, Late: ensureFailure(err)}, nil
		}
		return Wait{}, ensureFailure(err)
	}
	cur, bound, closed := cell.Load()
	if h, ok := sec.holes[k]; ok {
		cur, bound = h.floor, h.bound
	}
	switch {
	case closed && bound == 0:
		sec.forgetKey(k) // nothing was issued from it
		return Wait{End: now}, nil
	case closed:
		// A process before us closed it, and may not have handed it back.
		ev := sec.closeKey(k, cell)
		if err := t.cfg.Queue.Submit(storelink.HandBack, ev); err != nil {
			return Wait{}, submitFailure(err)
		}
		return Wait{End: ev.done}, nil
	case bound != 0 && terms.MaxSeq-cur < n:
		return Wait{}, ErrExhausted
	case bound != 0 && bound-cur >= n:
		return Wait{End: now}, nil // numbers came this moment
	}
	// What a call wants is raised even if it is more than a step. Where others were faster
	// while the last raise was under way, twice as many as they took are asked for beside
	// that, or a large call would never come through beside a stream of small ones; but no
	// more than a step is put at risk for it.
	var spare terms.Seq
	if last != nil {
		if spare = last.spare; last.asked >= n+spare && bound != 0 {
			spare = min(2*(spare+n-(bound-cur)), t.Spaces().of(k).Largest())
		}
	}
	return sec.raise(k, min(n+spare, terms.MaxSeq), spare)
}

// TakeFirst has the first n numbers after a hole taken, and only then shows the key to
// the hot path, which tells nobody of holes. first 0 without a failure: there is no Hole, or there are too
// few numbers after it. It needs the guard, and the lease alive.
func (t *Table) TakeFirst(in arena.Token, k terms.Key, n terms.Seq, take func(floor, bound terms.Seq) (terms.Seq, *status.Failure)) (terms.Seq, Hole, *status.Failure) {
	sec := t.Of(k)
	sec.mu.Lock()
	defer sec.mu.Unlock()
	h, ok := sec.holes[k]
	if !ok || !sec.serving() || h.bound-h.floor < n {
		return 0, Hole{}, nil
	}
	first, fail := take(h.floor, h.bound)
	if first == 0 || fail != nil {
		return 0, Hole{}, fail
	}
	delete(sec.holes, k)
	t.taken.add(in, sec.no, uint64(n))
	t.cfg.Count.Discontinuities.Add(1)
	return first, h, nil
}

// Took counts numbers that were taken of a key, with so many left, and has the key raised
// ahead of need if those are few. It takes the lock only then. It needs the guard.
func (t *Table) Took(in arena.Token, sec *Section, k terms.Key, n, left terms.Seq) {
	t.taken.add(in, sec.no, uint64(n))
	if st := t.Spaces().of(k); left < st.half && st.runsLow(k, left, n) {
		sec.prefetch(k)
	}
}

// taken counts the numbers issued of each section. Callers that run at the same
// time mostly count in stripes of their own, far apart: one counter a section would be
// the one thing that callers of different keys write to, and costs them more than all else.
type taken [takenStripes][]atomic.Uint64 // by section

const takenStripes = 16

func newTaken(sections uint32) *taken {
	var t taken
	for i := range t {
		t[i] = make([]atomic.Uint64, sections)
	}
	return &t
}

// add counts n numbers more, of whoever is inside the guard.
func (t *taken) add(in arena.Token, no terms.Section, n uint64) {
	t[in.Stripe()%takenStripes][no].Add(n)
}

// Taken is how many numbers of the section were issued here in this session. It sees all that
// were counted before, and never less than once before.
func (sec *Section) Taken() (n uint64) {
	for i := range sec.t.taken {
		n += sec.t.taken[i][sec.no].Load()
	}
	return n
}
