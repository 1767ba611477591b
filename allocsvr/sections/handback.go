package sections

import (
	"context"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/allocsvr/arena"
	"github.com/seqsvr/seqsvr/allocsvr/storelink"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// Handing one key back, while its section goes on serving, goes
//
//	close    the key is closed (arena), which yields its exact last number
//	guard    those who may still hold its cell have left
//	return   one op
//	forget   it was acknowledged: the key's memory is free, and the next call for
//	         the key acquires it anew, at the number after the last
//
// From "close" to "forget" the key is in section.returning. No raise of it is
// asked for meanwhile, so the return is the last op on the key until it is
// acknowledged; callers wait for that. A sweep closes no key under a raise; what a
// freeze does about those, see freeze.go.
//
// A process that dies in between leaves a closed key in an open section. Its
// successor finds it so, at a call for it or in its first lap, and returns it anew,
// which does no harm if the first return was applied.
//
// A section that is closed takes its closed keys along: its release lists them
// again, and what is left here of their returns is moot.
type handBack struct {
	sec   *Section
	key   terms.Key
	epoch terms.Epoch
	cur   terms.Seq
	sent  bool // for Bugs.ForgetBeforeAck
	// raised: it is part of an Advance, not of an eviction.
	raised bool
	// done is closed when the key may be asked for again, and freed set before if it went back.
	done  chan struct{}
	freed bool
}

// HandBackIdle closes those of the keys that may be handed back now, and lists their
// returns, to be submitted after the guard's grace. It needs the guard.
func (sec *Section) HandBackIdle(held []arena.Held) (items []storelink.Item) {
	sec.mu.Lock()
	defer sec.mu.Unlock()
	if !sec.serving() {
		return nil
	}
	for _, h := range held {
		if sec.raises[h.Key] != nil || sec.returning[h.Key] != nil || sec.doubted[h.Key] {
			continue
		}
		// Found anew: since the look the key may have been forgotten and acquired again.
		cell, ok := sec.t.cfg.Arena.Find(h.Key)
		if !ok {
			continue
		}
		if _, bound, _ := cell.Load(); bound == 0 {
			// Nothing was issued from it in this epoch, or StoreSvr knows of all that
			// was; a hole that nobody was told of yet is answered again.
			delete(sec.holes, h.Key)
			sec.forgetKey(h.Key)
			continue
		}
		items = append(items, sec.closeKey(h.Key, cell))
	}
	return items
}

// closeKey begins the hand-back of one key. It needs sec.mu, with the section
// serving, and the guard. The guard's grace is for the caller to see to, before it
// submits.
func (sec *Section) closeKey(k terms.Key, c arena.Cell) *handBack {
	ev := &handBack{sec: sec, key: k, epoch: sec.epoch, done: make(chan struct{})}
	bugs := &sec.t.cfg.Bugs
	if bugs.HandBackBeforeClose {
		ev.cur, _, _ = c.Load()
	} else {
		ev.cur = c.Close()
	}
	if h, ok := sec.holes[k]; ok {
		// Nothing was issued above its floor.
		ev.cur = h.floor
		delete(sec.holes, k)
	}
	sec.t.cfg.Count.Returning.Add(1)
	if bugs.ForgetBeforeAck {
		sec.forgetKey(k)
		close(ev.done)
		return ev
	}
	sec.returning[k] = ev
	return ev
}

// forgetKey frees the memory of a key, open or not. Those who watch the key and do
// not find it are told before, so that they know when to read it again. It needs
// sec.mu of the key's section.
func (sec *Section) forgetKey(k terms.Key) {
	sec.left.Add(1)
	sec.t.cfg.Arena.Free(k)
}

// Fill implements storelink.Item. A key of which nothing is known has nothing to hand
// back: what the store has of it stands at its floor.
func (ev *handBack) Fill(op *state.Op) bool {
	ev.sec.mu.Lock()
	defer ev.sec.mu.Unlock()
	if !ev.sec.servingAt(ev.epoch) || ev.sent && ev.sec.t.cfg.Bugs.ForgetBeforeAck {
		return false
	}
	ev.sent = true
	*op = state.Op{Kind: state.OpReturn, Epoch: ev.epoch, Key: ev.key, Cur: ev.cur}
	return true
}

// Done implements storelink.Item.
func (ev *handBack) Done(res state.OpResult, err error) {
	sec, t := ev.sec, ev.sec.t
	sec.mu.Lock()
	defer sec.mu.Unlock()
	defer func() {
		if !t.ranges.Load().Has(ev.key) {
			t.manager.nudge() // a freeze may wait for it
		}
	}()
	t.cfg.Count.Returning.Add(-1)
	if t.cfg.Bugs.ForgetBeforeAck {
		return
	}
	defer close(ev.done)
	if sec.returning[ev.key] == ev {
		delete(sec.returning, ev.key)
	}
	if err != nil || !sec.servingAt(ev.epoch) {
		// The queue has closed, or the section has: then its release has the key.
		return
	}
	switch res.Refusal {
	case state.OK, state.RefusedRange:
		// The latter: a process before us handed it back and vacated its range, which
		// is another Set's by now.
		sec.forgetKey(ev.key)
		ev.freed = true
		if !ev.raised {
			t.cfg.Count.Evicted.Add(1)
		}
	case state.RefusedNotOwner, state.RefusedEpoch:
		sec.notOurs()
	default:
		t.log.Error("key release refused; the key stays closed", zap.Stringer("key", ev.key), zap.Stringer("refusal", res.Refusal),
			zap.Uint64("cur", uint64(ev.cur)), zap.Uint64("floor", uint64(res.Floor)), zap.Uint64("bound", uint64(res.Bound)))
		sec.doubt(ev.key)
	}
}

// Advance raises one key to a number that counts as issued. It is a hand-back (see
// handback.go) whose operation also raises the key: a key that is held is closed first,
// so that the store raises it from its exact last number. A key that nobody holds takes
// the same way, so that nobody acquires it meanwhile. Afterwards the key is not held, and
// its next number comes with the declared hole.
type Advance struct {
	back   *handBack
	to     terms.Seq
	ifNone bool
	// exact: it needs no ownership, and back only carries the key and the signal.
	exact bool
	// sent more than once: an earlier operation may have been carried out.
	sent int
	// Issued is as in seqpb.AdvanceRequest. It may be set until SendAdvances.
	Issued bool

	// What came of it, once End is closed.
	Before, Now terms.Seq
	// Existed is known to be true of the key; it also existed if Before is above 0.
	Existed bool
	// Fail says why the key was not looked at. Without it and with Settled false it is
	// to be begun again: the section or the range moved.
	Fail    *status.Failure
	Settled bool
}

// End is closed when the advance is over.
func (a *Advance) End() <-chan struct{} { return a.back.done }

// Advance begins to raise a key, or answers it if it is there already (Settled), or says
// what to wait for. What it begins must be given to SendAdvances. The order of the cases
// is their meaning, as in Acquire.
func (t *Table) Advance(k terms.Key, to terms.Seq, ifNone bool) (*Advance, Wait, *status.Failure) {
	return t.advance(k, to, ifNone, false)
}

// advance releases a key that is held even if it need not be raised, if release is set.
func (t *Table) advance(k terms.Key, to terms.Seq, ifNone, release bool) (*Advance, Wait, *status.Failure) {
	sec := t.Of(k)
	sec.mu.Lock()
	defer sec.mu.Unlock()
	if e, wait, fail := sec.here(k); e == 0 {
		return nil, wait, fail
	}
	switch {
	case sec.doubted[k]:
		return nil, Wait{}, ErrUntrusted
	case sec.returning[k] != nil:
		return nil, Wait{End: sec.returning[k].done}, nil
	case sec.raises[k] != nil:
		return nil, Wait{End: sec.raises[k].done}, nil
	}
	defer t.cfg.Arena.Guard().Enter().Exit()
	a := &Advance{to: to, ifNone: ifNone}
	if cell, ok := t.cfg.Arena.Find(k); ok {
		cur, bound, closed := cell.Load()
		switch {
		case bound == 0:
			// Nothing was issued from it, and the store knows of all that was before.
			delete(sec.holes, k)
			sec.forgetKey(k)
		case !release && !closed && (to <= cur || ifNone && cur > 0):
			a.Before, a.Now, a.Existed, a.Settled = cur, cur, true, true
			return a, Wait{}, nil
		default:
			a.back = sec.closeKey(k, cell)
			a.back.raised = true
			return a, Wait{}, nil
		}
	}
	a.back = &handBack{sec: sec, key: k, epoch: sec.epoch, raised: true, done: make(chan struct{})}
	sec.returning[k] = a.back
	t.cfg.Count.Returning.Add(1)
	return a, Wait{}, nil
}

// SendAdvances sends what was begun, once nobody can hold a closed cell any more.
func (t *Table) SendAdvances(all []*Advance) {
	if len(all) == 0 {
		return
	}
	items := make([]storelink.Item, len(all))
	for i, a := range all {
		items[i] = (*advanceItem)(a)
	}
	// Not cut short by any caller: a closed key must go back.
	_ = t.cfg.Arena.Guard().Wait(context.Background())
	if t.cfg.Queue.Submit(storelink.HandBack, items...) != nil {
		for _, it := range items {
			it.Done(state.OpResult{}, storelink.ErrClosed)
		}
	}
}

// advanceItem is an Advance in the queue.
type advanceItem Advance

// Fill implements storelink.Item.
func (a *advanceItem) Fill(op *state.Op) bool {
	switch {
	case a.exact:
		*op = state.Op{Kind: state.OpAdvanceExact, Key: a.back.key}
	case a.back.Fill(op):
		op.Kind = state.OpAdvance
	default:
		return false
	}
	op.To, op.IfNone = a.to, a.ifNone
	op.Issued, op.IfAbsent = a.Issued || a.ifNone, a.Issued && a.ifNone
	a.sent++
	return true
}

// Done implements storelink.Item.
func (a *advanceItem) Done(res state.OpResult, err error) {
	if err == nil {
		res, err = a.answer(res)
	}
	if a.exact {
		close(a.back.done)
	} else {
		a.back.Done(res, err)
	}
}

// answer notes what came of it, and says what that means for the hand-back.
func (a *advanceItem) answer(res state.OpResult) (state.OpResult, error) {
	a.Existed = res.Existed
	switch res.Refusal {
	case state.OK:
		a.Before, a.Now, a.Settled = max(res.HoleFrom, 1)-1, res.Floor, true
	case state.RefusedLower:
		a.Before, a.Now, a.Settled = res.Floor, res.Floor, true
		if a.ifNone && a.sent > 1 && res.Floor == a.to {
			a.Before, a.Existed = 0, false // an earlier attempt did it, and its answer was lost
		}
		res.Refusal = state.OK
	case state.RefusedInvalid:
		a.Fail = status.Refusef(seqpb.Code_CODE_INVALID_ARGUMENT, "the store group refuses to advance the key to %d", a.to)
		return res, storelink.ErrMoot
	case state.RefusedFrozen:
		// The key stays closed, for the freeze to hand back.
		return res, storelink.ErrMoot
	case state.RefusedCur:
		a.Fail = ErrUntrusted
		a.back.sec.t.log.Error("advance refused", zap.Stringer("key", a.back.key))
	}
	return res, nil
}
