package sections

import (
	"cmp"
	"errors"
	"math/bits"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/allocsvr/arena/region"
	"github.com/seqsvr/seqsvr/allocsvr/storelink"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// The size of reservations bounds the gap that a machine loss can cause. A reservation normally has
// the key's configured or adaptive size, called the step. It is larger only if a call needs more
// numbers, or if concurrent calls used up the numbers reserved for that call (see Acquire). A key
// therefore holds at most one step of unissued numbers, plus those reserved for such calls.

// Reservation is a request to the stores to reserve a range of numbers for one key. The section's lock
// guards all fields except sec, key and epoch.
type Reservation struct {
	sec   *Section
	key   terms.Key
	epoch terms.Epoch

	// The reservation requests the larger of two sizes: the key's normal reservation size, and the
	// largest count that a waiting caller needs.
	need, asked, step, cur terms.Seq
	at                     time.Time
	// How many extra numbers to reserve, in case concurrent calls take some first.
	spare          terms.Seq
	queued, urgent bool
	// The queue entry that was sent to the stores, or nil if none has been sent yet.
	carrier *ticket
	settled bool

	// The outcome is set before the done channel is closed. If the key is migrating (moving is
	// true), the caller should retry later.
	fail   *status.Failure
	moving bool
	done   chan struct{}
}

// reserve queues a high-priority reservation for a waiting caller. The caller must hold sec.mu, and
// the section must be serving.
func (sec *Section) reserve(k terms.Key, need, spare terms.Seq) (Wait, *status.Failure) {
	e := sec.reservations[k]
	if e == nil {
		e = &Reservation{sec: sec, key: k, epoch: sec.epoch, done: make(chan struct{})}
		sec.reservations[k] = e
	}
	e.need, e.spare = max(e.need, need), max(e.spare, spare)
	if !e.urgent {
		switch err := sec.t.cfg.Queue.Submit(storelink.Urgent, &ticket{e: e}); {
		case err == nil:
			e.urgent, e.queued = true, true
			sec.t.cfg.Count.Reservations.Add(1)
		case !e.queued:
			sec.removeReservation(e)
			return Wait{}, submitFailure(err)
		}
	}
	return Wait{Reservation: e, End: e.done}, nil
}

// prefetch reserves a key's next range before the current range runs out. The request is delayed so
// that it can be batched. A second call for the same key ends the delay.
func (sec *Section) prefetch(k terms.Key) {
	sec.mu.Lock()
	defer sec.mu.Unlock()
	switch r := sec.reservations[k]; {
	case !sec.serving():
	case r == nil:
		sec.startPrefetch(k) // If the queue is full, a later allocation tries the prefetch again.
	case r.carrier == nil:
		sec.t.cfg.Queue.Hurry()
	}
}

// startPrefetch queues a reservation that no caller is waiting for. The caller must hold sec.mu, and the
// section must be serving.
func (sec *Section) startPrefetch(k terms.Key) {
	e := &Reservation{sec: sec, key: k, epoch: sec.epoch, done: make(chan struct{}), queued: true}
	if sec.returning[k] == nil && sec.t.cfg.Queue.Submit(storelink.Prefetch, &ticket{e: e}) == nil {
		sec.reservations[k] = e
		sec.t.cfg.Count.Prefetches.Add(1)
	}
}

const smallMap = 8

// removeReservation removes a finished reservation from the section's map. Go maps never shrink, so
// a map that grew large is replaced once it is empty. The caller must hold sec.mu.
func (sec *Section) removeReservation(r *Reservation) {
	sec.reservationsGrew = sec.reservationsGrew || len(sec.reservations) > smallMap
	if delete(sec.reservations, r.key); len(sec.reservations) == 0 && sec.reservationsGrew {
		sec.reservations, sec.reservationsGrew = map[terms.Key]*Reservation{}, false
	}
}

func submitFailure(err error) *status.Failure {
	if errors.Is(err, storelink.ErrClosed) {
		return ErrStopping
	}
	return status.Refusef(seqpb.Code_CODE_BUSY, "%v: back off and try again", err)
}

// ticket is a queue entry for a reservation. If a caller starts waiting for a prefetch, the
// reservation gets a second, high-priority entry. Only the first entry to be sent takes effect.
type ticket struct{ e *Reservation }

// Fill implements storelink.Item. It sizes the reservation from the key's current state.
func (t *ticket) Fill(op *state.Op) bool {
	e := t.e
	e.sec.mu.Lock()
	defer e.sec.mu.Unlock()
	if e.settled || e.carrier != nil && e.carrier != t || !e.wanted() {
		return false
	}
	e.carrier = t
	tok := e.sec.t.cfg.Arena.Guard().Enter()
	defer tok.Exit()
	e.cur, e.at = 0, time.Now()
	if cell, ok := e.sec.t.cfg.Arena.Find(e.key); ok {
		e.cur, _, _ = cell.Load()
	}
	e.step = e.sec.t.Spaces().of(e.key).next(e.key, e.cur, e.at)
	e.asked = max(e.step, e.need)
	*op = state.Op{Kind: state.OpReserve, Epoch: e.epoch, Key: e.key, Cur: e.cur, Step: e.asked}
	return true
}

// Done implements storelink.Item.
func (t *ticket) Done(res state.OpResult, err error) {
	e := t.e
	e.sec.mu.Lock()
	defer e.sec.mu.Unlock()
	if e.settled || e.carrier != nil && e.carrier != t {
		return
	}
	e.settled = true
	if e.sec.reservations[e.key] == e {
		e.sec.removeReservation(e)
	}
	defer close(e.done)
	switch {
	case errors.Is(err, storelink.ErrClosed):
		e.fail = ErrStopping
	case err != nil:
		// This node no longer serves the key, so the reservation was not sent. Waiting callers will
		// look up the owner again.
	case !e.wanted():
		// The node stopped serving the key while the reservation was in flight, so the reserved
		// numbers must not be issued. The stores take them back when the key is released.
	default:
		e.apply(res)
	}
}

// wanted reports whether this node may still serve the key. The caller must hold sec.mu.
func (e *Reservation) wanted() bool {
	return e.sec.servingAt(e.epoch) && e.sec.returning[e.key] == nil && e.sec.t.ranges.Load().Has(e.key)
}

// apply handles the stores' result. The caller must hold sec.mu, and the section must be serving in
// the reservation's epoch.
func (e *Reservation) apply(res state.OpResult) {
	if res.Refusal == state.OK {
		st := e.sec.t.Spaces().of(e.key)
		st.granted(e.key, max(e.cur, res.Floor), e.step, e.at)
		st.count(e.asked)
		e.publish(res)
		return
	}
	log := e.sec.t.log.With(zap.Uint32("section", uint32(e.sec.no)), zap.Uint64("epoch", uint64(e.epoch)))
	switch res.Refusal {
	case state.RefusedNotOwner, state.RefusedEpoch:
		e.sec.ownershipLost()
	case state.RefusedRange, state.RefusedFrozen, state.RefusedKind:
		// The key is migrating or its space has become exact, so the caller must retry
		// after the next routing update.
		e.moving = true
	case state.RefusedClosed:
		e.fail = cmp.Or(e.sec.t.Closed(), status.Refusef(seqpb.Code_CODE_NOT_READY, "the Set is closed: seqctl status says why"))
	case state.RefusedExhausted:
		e.fail = ErrExhausted
	case state.RefusedCur:
		// The key's counter in memory exceeds every number that the stores reserved for it. Stop
		// serving the key until an operator has investigated.
		log.Error("the store group's record contradicts the arena; the key is closed",
			zap.Stringer("key", e.key), zap.Uint64("floor", uint64(res.Floor)), zap.Uint64("bound", uint64(res.Bound)))
		tok := e.sec.t.cfg.Arena.Guard().Enter()
		defer tok.Exit()
		if cell, ok := e.sec.t.cfg.Arena.Find(e.key); ok {
			cell.Close()
		}
		e.sec.markInconsistent(e.key)
		e.fail = ErrUntrusted
	default:
		log.Error("range reservation refused", zap.Stringer("key", e.key), zap.Stringer("refusal", res.Refusal))
		e.fail = status.Refusef(seqpb.Code_CODE_INVALID_ARGUMENT, "the store group refuses the key: %v", res.Refusal)
	}
}

// publish makes the reserved numbers available to callers.
func (e *Reservation) publish(res state.OpResult) {
	tok := e.sec.t.cfg.Arena.Guard().Enter()
	defer tok.Exit()
	cell, err := e.sec.t.cfg.Arena.Ensure(e.key)
	if err != nil {
		e.fail = ArenaFailure(err)
		return
	}
	_, bound, _ := cell.Load()
	if bound == 0 && res.GapTo != 0 {
		// The next response must report a gap, which the lock-free allocation path cannot do.
		// Withhold the new range from that path until TakeFirst has reported the gap.
		e.sec.gaps[e.key] = Gap{floor: res.Floor, bound: res.Bound, From: res.GapFrom, To: res.GapTo}
		return
	}
	if !cell.Reserve(res.Floor, res.Bound) {
		e.fail = ErrUntrusted
	}
}

// ArenaFailure explains why the arena has taken no key or request ID. It returns nil for nil.
func ArenaFailure(err error) *status.Failure {
	if err == nil {
		return nil
	}
	if full, ok := errors.AsType[*region.FullError](err); ok {
		return status.Refusef(seqpb.Code_CODE_BUSY, "%v", full)
	}
	// The section was closed or the arena was reset concurrently, so the caller must ask the new owner.
	return status.Refusef(seqpb.Code_CODE_NOT_OWNER, "%v", err)
}

// Spaces holds the cluster's spaces and the step policy of each.
type Spaces struct {
	all  []terms.Space
	byID []servedSpace
}

// servedSpace is how this node serves one space. It is zero for an unknown space.
type servedSpace struct {
	steps *spaceSteps
	// everExact is nil unless the space was ever exact.
	everExact *terms.Space
	// overlapEnd is when the overlap of a switched space ends, on the monotonic clock.
	overlapEnd time.Time
	resident   bool
	// dropped is the error for the keys of a dropped space, or nil.
	dropped *status.Failure
}

var unknownSpace servedSpace

func (s *Spaces) at(id terms.SpaceID) *servedSpace {
	if int(id) < len(s.byID) {
		return &s.byID[id]
	}
	return &unknownSpace
}

// Resident reports whether a space's keys stay in memory while they are idle.
func (s *Spaces) Resident(id terms.SpaceID) bool { return s.at(id).resident }

// Have reports whether the key's space exists.
func (s *Spaces) Have(k terms.Key) bool { return s.at(k.Space).steps != nil }

func (s *Spaces) of(k terms.Key) *spaceSteps { return s.byID[k.Space].steps }

// All returns the spaces. The caller must not change them.
func (s *Spaces) All() []terms.Space { return s.all }

// Named finds a space by name. An empty name selects the default space.
func (s *Spaces) Named(name string) (terms.Space, bool) {
	return terms.SpaceNamed(s.all, cmp.Or(name, terms.DefaultSpace))
}

// spaceSteps chooses the reservation sizes for one space's keys, and keeps statistics on them.
//
// An adaptive reservation is sized to last about Steps.Target at the key's recent allocation rate.
// The size changes by at most a factor of four each time, to limit the effect of bursts.
//
// The rates are kept in a fixed-size, four-way set-associative cache, which evicts stale keys first
// and then those with the smallest reservations. An evicted key restarts at the minimum size, which
// costs more reservations but never widens a gap.
type spaceSteps struct {
	// Half of the maximum reservation size. A key with at least this many numbers left needs no
	// prefetch.
	half terms.Seq
	Steps
	name  string
	begun time.Time
	mu    [adaptiveStripes]sync.Mutex
	// known holds the cache's sets in pages, which are allocated on first use: a cluster may have a thousand
	// spaces with few keys. It is empty for a fixed step.
	known []*[adaptivePageSets][adaptiveWays]keyStep
	sets  int

	sum atomic.Uint64
	// A histogram of reservation sizes, with the bounds in stepBuckets.
	reservations [len(stepBuckets) + 1]atomic.Uint64
}

type keyStep struct {
	tag  uint32 // hash of the key; 0 marks a free entry
	at   uint32 // time of the key's last reservation, on a millisecond clock that wraps around
	cur  uint32 // low 32 bits of the counter at the last reservation
	step uint32
}

const (
	adaptiveStripes  = 64
	adaptiveWays     = 4
	adaptivePageSets = 64
	adaptiveChange   = 4
	// A key's rate statistics are stale after this many Steps.Target periods without a reservation.
	adaptiveStale = 8
)

// The policy must have passed Steps.Check.
func newSpaceSteps(name string, s Steps) *spaceSteps {
	st := &spaceSteps{name: name, Steps: s, half: s.Largest() / 2, begun: time.Now()}
	if !s.Adaptive {
		return st
	}
	if s.Keys <= 0 {
		s.Keys = DefaultAdaptiveKeys
	}
	n := 1
	for n*adaptiveWays < s.Keys {
		n *= 2
	}
	st.sets, st.known = n, make([]*[adaptivePageSets][adaptiveWays]keyStep, (n+adaptivePageSets-1)/adaptivePageSets)
	return st
}

// next returns the step for the key's next reservation, within the policy's limits, without
// modifying any state. cur is the last issued number, or 0 if the key is not in memory.
func (st *spaceSteps) next(k terms.Key, cur terms.Seq, now time.Time) terms.Seq {
	if !st.Adaptive {
		return st.Step
	}
	places, tag, mu := st.lock(k)
	defer mu.Unlock()
	p := find(places, tag)
	if p == nil || cur == 0 {
		return st.Min
	}
	elapsed := max(time.Duration(st.ms(now)-p.at)*time.Millisecond, time.Millisecond)
	used, last := float64(uint32(cur)-p.cur), terms.Seq(p.step)
	wanted := terms.Seq(min(used*float64(st.Target)/float64(elapsed), float64(st.Max)))
	wanted = min(max(wanted, last/adaptiveChange), last*adaptiveChange)
	return min(max(wanted, st.Min), st.Max)
}

func (st *spaceSteps) granted(k terms.Key, cur, step terms.Seq, now time.Time) {
	if !st.Adaptive {
		return
	}
	places, tag, mu := st.lock(k)
	defer mu.Unlock()
	p := find(places, tag)
	if p == nil {
		p = st.victim(places, st.ms(now))
	}
	*p = keyStep{tag: tag, at: st.ms(now), cur: uint32(cur), step: uint32(step)}
}

// Returns the size of the key's previous reservation, or the minimum size if the previous one is
// unknown.
func (st *spaceSteps) last(k terms.Key) terms.Seq {
	if !st.Adaptive {
		return st.Step
	}
	places, tag, mu := st.lock(k)
	defer mu.Unlock()
	if p := find(places, tag); p != nil {
		return terms.Seq(p.step)
	}
	return st.Min
}

// runsLow reports whether a key's next range should be prefetched, because less than half of its
// last reservation is left.
//
// For speed, it checks only when the count of remaining numbers crosses a power of two. A prefetch
// may thus start with only a quarter left, and a failed one is retried at the next power of two.
func (st *spaceSteps) runsLow(k terms.Key, left, n terms.Seq) bool {
	if left >= st.half {
		return false
	}
	if left+n < st.half && bits.Len64(uint64(left)) == bits.Len64(uint64(left+n)) {
		return false
	}
	return left < st.last(k)/2
}

func (st *spaceSteps) lock(k terms.Key) (places *[adaptiveWays]keyStep, tag uint32, mu *sync.Mutex) {
	h := (k.Hi*0x9e3779b97f4a7c15 ^ k.Lo) * 0xbf58476d1ce4e5b9
	h ^= h >> 29
	set := h & uint64(st.sets-1)
	page := set / adaptivePageSets
	mu = &st.mu[page%adaptiveStripes]
	mu.Lock()
	if st.known[page] == nil {
		st.known[page] = new([adaptivePageSets][adaptiveWays]keyStep)
	}
	return &st.known[page][set%adaptivePageSets], uint32(h>>32) | 1, mu
}

func find(places *[adaptiveWays]keyStep, tag uint32) *keyStep {
	for i := range places {
		if places[i].tag == tag {
			return &places[i]
		}
	}
	return nil
}

func (st *spaceSteps) ms(now time.Time) uint32 { return uint32(now.Sub(st.begun).Milliseconds()) }

func (st *spaceSteps) victim(places *[adaptiveWays]keyStep, now uint32) *keyStep {
	worst := &places[0]
	for i := range places {
		p := &places[i]
		if p.tag == 0 || time.Duration(now-p.at)*time.Millisecond > adaptiveStale*st.Target {
			return p
		}
		if p.step < worst.step {
			worst = p
		}
	}
	return worst
}

func (st *spaceSteps) count(step terms.Seq) {
	i, _ := slices.BinarySearch(stepBuckets[:], step)
	st.reservations[i].Add(1)
	st.sum.Add(uint64(step))
}
