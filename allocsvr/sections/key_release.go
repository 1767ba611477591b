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

// keyRelease is the release of one key while its section keeps serving. The steps are:
//
//	close    close the key in the arena, which yields its exact last number
//	guard    wait until callers that may hold its cell have left the guard
//	return   send one OpReturn
//	free     free the key's memory once the stores have acknowledged
//
// The next call for the key reserves a new range that starts after the last number.
//
// From close to free, the key is in Section.returning. No reservation is requested in that time, so
// the release is the key's last operation until it is acknowledged, and callers wait for it.
// Eviction never closes a key that has a reservation pending; freeze.go describes how a freeze
// handles such keys.
//
// If the process dies in between, it leaves a closed key in an open section. The next process finds
// the key on a call or in its first eviction pass, and releases it again, which is safe even if the
// first release was applied.
//
// The release of a section includes its closed keys, and supersedes their pending key releases.
type keyRelease struct {
	sec   *Section
	key   terms.Key
	epoch terms.Epoch
	cur   terms.Seq
	sent  bool // used only by Bugs.ForgetBeforeAck
	// forAdvance is true if the release is part of an Advance rather than an eviction.
	forAdvance bool
	// done is closed when the key may be reserved again. freed is set before that if the release
	// succeeded.
	done  chan struct{}
	freed bool
}

// HandBackIdle closes those of the given keys that can be released now, and returns their release
// operations. The caller must hold the guard, and must leave it and call Guard.Wait before
// submitting them.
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
		// Find the cell again, because the key may have been freed and reserved again since the
		// scan.
		cell, ok := sec.t.cfg.Arena.Find(h.Key)
		if !ok {
			continue
		}
		if _, bound, _ := cell.Load(); bound == 0 {
			// The stores already know every number issued for this key, so it needs no release.
			// They return any unreported gap again with the next reservation.
			delete(sec.holes, h.Key)
			sec.forgetKey(h.Key)
			continue
		}
		items = append(items, sec.closeKey(h.Key, cell))
	}
	return items
}

// closeKey starts the release of one key. The caller must hold sec.mu and the guard, and the
// section must be serving. The caller must also call Guard.Wait before submitting the release.
func (sec *Section) closeKey(k terms.Key, c arena.Cell) *keyRelease {
	ev := &keyRelease{sec: sec, key: k, epoch: sec.epoch, done: make(chan struct{})}
	bugs := &sec.t.cfg.Bugs
	if bugs.HandBackBeforeClose {
		ev.cur, _, _ = c.Load()
	} else {
		ev.cur = c.Close()
	}
	if h, ok := sec.holes[k]; ok {
		// The key's gap is unreported, so nothing was issued above its floor.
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

// forgetKey frees a key's memory, whether the key is open or closed. It first increments
// Section.left, so that a watcher that no longer finds the key reads it from the stores. The caller
// must hold sec.mu.
func (sec *Section) forgetKey(k terms.Key) {
	sec.left.Add(1)
	sec.t.cfg.Arena.Free(k)
}

// Fill implements storelink.Item. It drops the release if the section is no longer serving in the
// same epoch.
func (ev *keyRelease) Fill(op *state.Op) bool {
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
func (ev *keyRelease) Done(res state.OpResult, err error) {
	sec, t := ev.sec, ev.sec.t
	sec.mu.Lock()
	defer sec.mu.Unlock()
	defer func() {
		if !t.ranges.Load().Has(ev.key) {
			t.manager.nudge() // A freeze may be waiting for this release.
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
		// Either the queue has closed, or the section has and its release includes this key.
		return
	}
	switch res.Refusal {
	case state.OK, state.RefusedRange:
		// RefusedRange means that a previous process released the key and its range, which now
		// belongs to another Set.
		sec.forgetKey(ev.key)
		ev.freed = true
		if !ev.forAdvance {
			t.cfg.Count.Evicted.Add(1)
		}
	case state.RefusedNotOwner, state.RefusedEpoch:
		sec.ownershipLost()
	default:
		t.log.Error("key release refused; the key stays closed", zap.Stringer("key", ev.key), zap.Stringer("refusal", res.Refusal),
			zap.Uint64("cur", uint64(ev.cur)), zap.Uint64("floor", uint64(res.Floor)), zap.Uint64("bound", uint64(res.Bound)))
		sec.markInconsistent(ev.key)
	}
}

// Advance increases one key's counter to a given number. It is a key release (see keyRelease) whose
// operation also advances the counter. A warm key is closed first, so that the stores advance it
// from its exact last number. A cold key takes the same path, so that it cannot be reserved in the
// meantime. Afterwards the key is cold, and its next allocation reports the gap.
type Advance struct {
	back   *keyRelease
	to     terms.Seq
	ifNone bool
	// exact is true for a key of an exact space. The advance then needs no ownership, and back only
	// holds the key and the done channel.
	exact bool
	// sent counts the attempts. If it is above 1, an earlier attempt may have been applied.
	sent int
	// Issued is as in seqpb.AdvanceRequest. It may be set until SendAdvances.
	Issued bool

	// Before and Now are the counter's old and new values. They are valid once End is closed.
	Before, Now terms.Seq
	// Existed is true if the stores reported that the key existed. A key with Before above 0 also
	// existed.
	Existed bool
	// Fail is set if the advance failed. If Fail is nil and Settled is false, the section or range
	// moved and the caller must start the advance again.
	Fail    *status.Failure
	Settled bool
}

// End returns a channel that is closed when the advance finishes.
func (a *Advance) End() <-chan struct{} { return a.back.done }

// Advance starts advancing a key, and the caller must pass the result to SendAdvances. If the
// counter needs no change, the result is already Settled. If the advance cannot start yet, Advance
// returns what to wait for. As in Acquire, the order of the checks matters.
func (t *Table) Advance(k terms.Key, to terms.Seq, ifNone bool) (*Advance, Wait, *status.Failure) {
	return t.advance(k, to, ifNone, false)
}

// advance implements Advance. If release is true, it releases a warm key even if the counter needs
// no change.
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
			// The key has no reservation on this node, so the stores know all its issued numbers.
			delete(sec.holes, k)
			sec.forgetKey(k)
		case !release && !closed && (to <= cur || ifNone && cur > 0):
			a.Before, a.Now, a.Existed, a.Settled = cur, cur, true, true
			return a, Wait{}, nil
		default:
			a.back = sec.closeKey(k, cell)
			a.back.forAdvance = true
			return a, Wait{}, nil
		}
	}
	a.back = &keyRelease{sec: sec, key: k, epoch: sec.epoch, forAdvance: true, done: make(chan struct{})}
	sec.returning[k] = a.back
	t.cfg.Count.Returning.Add(1)
	return a, Wait{}, nil
}

// SendAdvances submits started advances, after waiting until no caller can still hold one of their
// closed cells.
func (t *Table) SendAdvances(all []*Advance) {
	if len(all) == 0 {
		return
	}
	items := make([]storelink.Item, len(all))
	for i, a := range all {
		items[i] = (*advanceItem)(a)
	}
	// The wait ignores the caller's context, because a closed key must always be released.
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

// answer records the stores' result, and translates it to the result of the underlying key release.
func (a *advanceItem) answer(res state.OpResult) (state.OpResult, error) {
	a.Existed = res.Existed
	switch res.Refusal {
	case state.OK:
		a.Before, a.Now, a.Settled = max(res.HoleFrom, 1)-1, res.Floor, true
	case state.RefusedLower:
		a.Before, a.Now, a.Settled = res.Floor, res.Floor, true
		if a.ifNone && a.sent > 1 && res.Floor == a.to {
			a.Before, a.Existed = 0, false // An earlier attempt succeeded, but its reply was lost.
		}
		res.Refusal = state.OK
	case state.RefusedInvalid:
		a.Fail = status.Refusef(seqpb.Code_CODE_INVALID_ARGUMENT, "the store group refuses to advance the key to %d", a.to)
		return res, storelink.ErrMoot
	case state.RefusedFrozen:
		// The key stays closed, and the freeze releases it.
		return res, storelink.ErrMoot
	case state.RefusedCur:
		a.Fail = ErrUntrusted
		a.back.sec.t.log.Error("advance refused", zap.Stringer("key", a.back.key))
	}
	return res, nil
}
