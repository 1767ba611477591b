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

// What the loss of a machine costs a key is bounded here and in Acquire: a raise
// asks for the key's step, or for what one call wants and, if others were faster
// before, for up to one step of the largest more. So whenever nobody waits for the
// key's numbers, at most one step lies between the last issued one and the bound;
// beyond that step only what a call asked for that has no answer yet, or gave up.

// Raise is one raise of one key. Its fields below epoch are guarded by sec.mu.
type Raise struct {
	sec   *Section
	key   terms.Key
	epoch terms.Epoch

	// need is the most that one waiting caller wants, and asked what was asked for:
	// the key's step beyond cur, at the time at, or more if more is needed.
	need, asked, step, cur terms.Seq
	at                     time.Time
	// spare is what need has beyond what any caller wants; see Acquire.
	spare terms.Seq
	// most is the largest step while no caller waits.
	most terms.Seq
	// queued in any lane; urgent: in that of the waiting callers.
	queued, urgent bool
	// carrier is the ticket that went out with a batch.
	carrier *ticket
	settled bool

	// fail is set before done is closed: there will be no numbers. moving: none now.
	fail   *status.Failure
	moving bool
	done   chan struct{}
}

// raise has a caller's key raised by need at least. It needs sec.mu, with the section serving.
func (sec *Section) raise(k terms.Key, need, spare terms.Seq) (Wait, *status.Failure) {
	e := sec.raises[k]
	if e == nil {
		e = &Raise{sec: sec, key: k, epoch: sec.epoch, done: make(chan struct{})}
		sec.raises[k] = e
	}
	e.need, e.spare = max(e.need, need), max(e.spare, spare)
	if !e.urgent {
		switch err := sec.t.cfg.Queue.Submit(storelink.Urgent, &ticket{e: e}); {
		case err == nil:
			e.urgent, e.queued = true, true
			sec.t.cfg.Count.Raises.Add(1)
		case !e.queued: // as a prefetch, which would be better than nothing
			sec.raised(e)
			return Wait{}, submitFailure(err)
		}
	}
	return Wait{Raise: e, End: e.done}, nil
}

// prefetch has a key raised that still has numbers. Nobody waits for it, so it does not go at
// once, unless the key halved again meanwhile.
func (sec *Section) prefetch(k terms.Key) {
	sec.mu.Lock()
	defer sec.mu.Unlock()
	switch r := sec.raises[k]; {
	case !sec.serving():
	case r == nil:
		sec.raiseAhead(k, terms.MaxSeq) // if it is refused, the next halving asks again
	case r.carrier == nil:
		sec.t.cfg.Queue.Hurry()
	}
}

// raiseAhead has a key raised that nobody waits for, by its step or by most if that is
// less. nil: not now. It needs sec.mu, with the section serving.
func (sec *Section) raiseAhead(k terms.Key, most terms.Seq) *Raise {
	if sec.raises[k] != nil || sec.returning[k] != nil {
		return nil
	}
	e := &Raise{sec: sec, key: k, epoch: sec.epoch, most: most, done: make(chan struct{}), queued: true}
	if sec.t.cfg.Queue.Submit(storelink.Prefetch, &ticket{e: e}) != nil {
		return nil
	}
	sec.raises[k] = e
	sec.t.cfg.Count.Prefetches.Add(1)
	return e
}

// smallMap is the capacity of the smallest Go map.
const smallMap = 8

// raised ends a raise. The map of a storm is let go with its last. It needs mu.
func (sec *Section) raised(r *Raise) {
	sec.raisesGrew = sec.raisesGrew || len(sec.raises) > smallMap
	if delete(sec.raises, r.key); len(sec.raises) == 0 && sec.raisesGrew {
		sec.raises, sec.raisesGrew = map[terms.Key]*Raise{}, false
	}
}

func submitFailure(err error) *status.Failure {
	if errors.Is(err, storelink.ErrClosed) {
		return ErrStopping
	}
	return status.Refusef(seqpb.Code_CODE_BUSY, "%v: back off and try again", err)
}

// ticket is a raise's place in a lane of the queue. A prefetch for which a
// caller came to wait has one in each of two lanes; whichever is called first counts.
type ticket struct{ e *Raise }

// Fill implements storelink.Item: it asks for what the key needs now.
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
	if !e.urgent {
		e.step = min(e.step, e.most)
	}
	e.asked = max(e.step, e.need)
	*op = state.Op{Kind: state.OpExtend, Epoch: e.epoch, Key: e.key, Cur: e.cur, Step: e.asked}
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
	if e.sec.raises[e.key] == e {
		e.sec.raised(e)
	}
	defer close(e.done)
	switch {
	case errors.Is(err, storelink.ErrClosed):
		e.fail = ErrStopping
	case err != nil:
		// No longer wanted, since the section is not ours to raise any more. The callers look again.
	case !e.wanted():
		// The section closed while the raise was under way, or the key's range: what
		// came is not ours to issue. If the key was new, nobody will hand it back; the
		// clean mark of the release covers it, or what vacating the range says.
	default:
		e.apply(res)
	}
}

// Sent reports whether the reservation has left the queue in a batch.
func (e *Raise) Sent() bool {
	e.sec.mu.Lock()
	defer e.sec.mu.Unlock()
	return e.carrier != nil
}

func (e *Raise) isDone() bool {
	select {
	case <-e.done:
		return true
	default:
		return false
	}
}

// wanted: the key may be served here. It needs sec.mu.
func (e *Raise) wanted() bool {
	return e.sec.servingAt(e.epoch) && e.sec.returning[e.key] == nil && e.sec.t.ranges.Load().Has(e.key)
}

// apply needs sec.mu, with the section serving in the epoch of the raise.
func (e *Raise) apply(res state.OpResult) {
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
		e.sec.notOurs()
	case state.RefusedRange, state.RefusedFrozen, state.RefusedKind:
		// The key is moving between Sets or its space has become exact, and the news is on its way.
		e.moving = true
	case state.RefusedClosed:
		// The directive that says why is on its way.
		e.fail = cmp.Or(e.sec.t.Closed(), status.Refusef(seqpb.Code_CODE_NOT_READY, "the Set is closed: seqctl status says why"))
	case state.RefusedExhausted:
		e.fail = ErrExhausted
	case state.RefusedCur:
		// We believe to have issued more than was ever granted. Nothing more
		// comes out of this key before someone has looked at it.
		log.Error("the store group's record contradicts the arena; the key is closed",
			zap.Stringer("key", e.key), zap.Uint64("floor", uint64(res.Floor)), zap.Uint64("bound", uint64(res.Bound)))
		tok := e.sec.t.cfg.Arena.Guard().Enter()
		defer tok.Exit()
		if cell, ok := e.sec.t.cfg.Arena.Find(e.key); ok {
			cell.Close()
		}
		e.sec.doubt(e.key)
		e.fail = ErrUntrusted
	default:
		log.Error("range reservation refused", zap.Stringer("key", e.key), zap.Stringer("refusal", res.Refusal))
		e.fail = status.Refusef(seqpb.Code_CODE_INVALID_ARGUMENT, "the store group refuses the key: %v", res.Refusal)
	}
}

// publish puts the numbers where callers find them.
func (e *Raise) publish(res state.OpResult) {
	tok := e.sec.t.cfg.Arena.Guard().Enter()
	defer tok.Exit()
	cell, err := e.sec.t.cfg.Arena.Ensure(e.key)
	if err != nil {
		e.fail = ensureFailure(err)
		return
	}
	_, bound, _ := cell.Load()
	if bound == 0 && res.HoleTo != 0 && (e.urgent || !e.sec.t.cfg.Bugs.WarmWithoutHole) {
		// A caller must be told of the hole with the first number after it, so the
		// hot path, which tells nothing, may not see the key before (TakeFirst).
		e.sec.holes[e.key] = Hole{floor: res.Floor, bound: res.Bound, From: res.HoleFrom, To: res.HoleTo}
		return
	}
	if !cell.Extend(res.Floor, res.Bound) {
		e.fail = ErrUntrusted
	}
}

func ensureFailure(err error) *status.Failure {
	var full *region.FullError
	if errors.As(err, &full) {
		return status.Refusef(seqpb.Code_CODE_BUSY, "%v", full)
	}
	// The section was closed, or the arena reset, this moment.
	return status.Refusef(seqpb.Code_CODE_NOT_OWNER, "%v", err)
}

// Spaces are those of the cluster, and how far raises go in each.
type Spaces struct {
	all   []terms.Space
	steps []*spaceSteps // by the space's id; nil: there is none
	// special has, by id, the spaces that are exact or have been; nil for the others.
	special []*terms.Space
}

// Have tells whether the key's space exists.
func (s *Spaces) Have(k terms.Key) bool {
	return int(k.Space) < len(s.steps) && s.steps[k.Space] != nil
}

// of has the steps of the key's space, which exists.
func (s *Spaces) of(k terms.Key) *spaceSteps { return s.steps[k.Space] }

// All returns the spaces. The caller must not change them.
func (s *Spaces) All() []terms.Space { return s.all }

// Named finds a space by its name; empty for the default one.
func (s *Spaces) Named(name string) (terms.Space, bool) {
	name = cmp.Or(name, terms.DefaultSpace)
	i := slices.IndexFunc(s.all, func(sp terms.Space) bool { return sp.Name == name })
	if i < 0 {
		return terms.Space{}, false
	}
	return s.all[i], true
}

// spaceSteps chooses the steps of one space's keys, and counts what came of them.
//
// An adaptive step is to last about the target, by how fast the key's numbers went since
// its last raise. From one raise to the next it grows or shrinks fourfold at most: a burst
// is no rate. What is known of keys is in a table of fixed size, a key's in one of four
// places, 16 bytes each, whatever the number of keys. A new key takes, of its four, a place
// that is free, else one that has long been of no use, else that of the smallest step. A
// key that lost its place begins again at the least step, as one that was never raised:
// more raises, never more numbers at risk.
type spaceSteps struct {
	// half of the largest step: a key that has so many left is not low on numbers.
	half terms.Seq
	Steps
	name  string
	begun time.Time
	mu    [adaptiveStripes]sync.Mutex
	known [][adaptiveWays]keyStep // empty if all steps are the same

	sum atomic.Uint64
	// raises are counted by their step; see stepBuckets.
	raises [len(stepBuckets) + 1]atomic.Uint64
}

// keyStep is what is known of one key.
type keyStep struct {
	tag  uint32 // of the key; 0: free
	at   uint32 // ms of the last raise since begun, modulo 2^32
	cur  uint32 // low bits of the last number issued then
	step uint32 // of that raise
}

const (
	adaptiveStripes = 64
	adaptiveWays    = 4
	adaptiveChange  = 4
	// adaptiveStale, in targets: a key that was not raised for so long has nothing to lose.
	adaptiveStale = 8
)

// newSpaceSteps needs steps that are right.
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
	st.known = make([][adaptiveWays]keyStep, n)
	return st
}

// next is how many numbers beyond cur, the last issued one, a raise of the key asks for
// now: from Least to Largest. cur 0: the key is not held. It changes nothing.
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

// granted tells of a raise that came about: what next answered, from cur on.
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

// last is the step that the key's numbers are of, as far as known.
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

// runsLow: taking n, which left so many, went below half of the key's step, or past a
// further halving in case that the raise asked for at the first did not come about. The
// table is asked only where the number of bits of what is left changes: some twenty times a
// step, however large; so the raise of an adaptive step begins between a quarter and a half of it.
func (st *spaceSteps) runsLow(k terms.Key, left, n terms.Seq) bool {
	if left >= st.half {
		return false
	}
	if left+n < st.half && bits.Len64(uint64(left)) == bits.Len64(uint64(left+n)) {
		return false
	}
	return left < st.last(k)/2
}

// lock finds where what is known of a key would be.
func (st *spaceSteps) lock(k terms.Key) (places *[adaptiveWays]keyStep, tag uint32, mu *sync.Mutex) {
	h := (k.Hi*0x9e3779b97f4a7c15 ^ k.Lo) * 0xbf58476d1ce4e5b9
	h ^= h >> 29
	i := h & uint64(len(st.known)-1)
	mu = &st.mu[i%adaptiveStripes]
	mu.Lock()
	return &st.known[i], uint32(h>>32) | 1, mu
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

// count takes a raise into the histogram.
func (st *spaceSteps) count(step terms.Seq) {
	i := 0
	for i < len(stepBuckets) && step > stepBuckets[i] {
		i++
	}
	st.raises[i].Add(1)
	st.sum.Add(uint64(step))
}
