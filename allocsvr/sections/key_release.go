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
//	return   send one OpReleaseKey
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
	sec        *Section
	key        terms.Key
	epoch      terms.Epoch
	cur        terms.Seq
	sent       bool // used only by Bugs.ForgetBeforeAck
	forAdvance bool
	// Closed when new numbers may be reserved for the key again. After a successful release, freed
	// is set before the channel is closed.
	done  chan struct{}
	freed bool
}

// ReleaseIdle starts evicting the given keys and returns the operations that release their unused
// numbers. It skips keys that cannot be released now. The caller must hold the arena guard. Before
// submitting the operations, it must exit the guard and call Guard.Wait.
func (sec *Section) ReleaseIdle(held []arena.Held) (items []storelink.Item) {
	sec.mu.Lock()
	defer sec.mu.Unlock()
	if !sec.serving() {
		return nil
	}
	for _, h := range held {
		if sec.reservations[h.Key] != nil || sec.returning[h.Key] != nil || sec.contradicted[h.Key] {
			continue
		}
		// Look the key up again, because it may have been evicted and reloaded since the caller's
		// scan.
		cell, ok := sec.t.cfg.Arena.Find(h.Key)
		if !ok {
			continue
		}
		if _, bound, _ := cell.Load(); bound == 0 {
			// The key has no reserved numbers to release. If it has a gap that no caller has seen
			// yet, the stores report the gap again with the next reservation.
			delete(sec.gaps, h.Key)
			sec.t.cfg.Arena.Free(h.Key)
			continue
		}
		items = append(items, sec.closeKey(h.Key, cell))
	}
	return items
}

// closeKey stops a key from issuing numbers and returns the operation that releases its unused
// range. The caller must hold sec.mu and the arena guard, and the section must be serving. The
// caller must call Guard.Wait before submitting the operation.
func (sec *Section) closeKey(k terms.Key, c arena.Cell) *keyRelease {
	ev := &keyRelease{sec: sec, key: k, epoch: sec.epoch, done: make(chan struct{})}
	bugs := &sec.t.cfg.Bugs
	if bugs.ReleaseBeforeClose {
		ev.cur, _, _ = c.Load()
	} else {
		ev.cur = c.Close()
	}
	if h, ok := sec.gaps[k]; ok {
		// Nothing was issued from the key's new reservation, so release the whole reservation.
		ev.cur = h.floor
		delete(sec.gaps, k)
	}
	sec.t.cfg.Count.Returning.Add(1)
	if bugs.ForgetBeforeAck {
		sec.t.cfg.Arena.Free(k)
		close(ev.done)
		return ev
	}
	sec.returning[k] = ev
	return ev
}

// Fill implements storelink.Item. It skips the release if this node has stopped serving the section
// since the release began.
func (ev *keyRelease) Fill(op *state.Op) bool {
	ev.sec.mu.Lock()
	defer ev.sec.mu.Unlock()
	if !ev.sec.servingAt(ev.epoch) || ev.sent && ev.sec.t.cfg.Bugs.ForgetBeforeAck {
		return false
	}
	ev.sent = true
	*op = state.Op{Kind: state.OpReleaseKey, Epoch: ev.epoch, Key: ev.key, Cur: ev.cur}
	return true
}

// Done implements storelink.Item.
func (ev *keyRelease) Done(res state.OpResult, err error) {
	sec, t := ev.sec, ev.sec.t
	sec.mu.Lock()
	defer sec.mu.Unlock()
	defer func() {
		if !t.ranges.Load().Has(ev.key) {
			t.manager.nudge() // Wake the manager, because a migration may be waiting for this key.
		}
	}()
	t.released.addKey(ev.key)
	t.cfg.Count.Returning.Add(-1)
	if t.cfg.Bugs.ForgetBeforeAck {
		return
	}
	defer close(ev.done)
	if sec.returning[ev.key] == ev {
		delete(sec.returning, ev.key)
	}
	if err != nil || !sec.servingAt(ev.epoch) {
		// Nothing is left to do: either the queue has shut down, or the whole section is being
		// released, including this key.
		return
	}
	switch res.Refusal {
	case state.OK, state.RefusedRange:
		// A "wrong range" rejection counts as success. It means that the key was already released
		// and has since migrated to another Set.
		sec.t.cfg.Arena.Free(ev.key)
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

// Advance is an operation that increases one key's counter to a given number. Allocations for the
// key are blocked until the stores reply, so the stores know the last issued number. The key is
// then removed from memory. Its next allocation reports the skipped numbers as a gap.
type Advance struct {
	back   *keyRelease
	to     terms.Seq
	ifNone bool
	// exact is true for a key of an exact space. Such a key has no reserved numbers to release, and
	// any node may advance it.
	exact bool
	// sent counts the attempts. If it is above 1, an earlier attempt may have been applied.
	sent int
	// Issued suppresses the gap report for the skipped numbers, because another system has already
	// issued them. Set it before calling Table.SendAdvances.
	Issued bool

	// Before and Now are the counter's old and new values. They are valid once the operation has
	// finished.
	Before, Now terms.Seq
	// Existed is true if the stores reported that the key existed before the operation. The key
	// also existed if its old counter (the Before field) is nonzero.
	Existed bool
	// Fail is set if the operation failed. If Fail is nil and Settled is false, the key changed
	// owners and the caller must retry.
	Fail    *status.Failure
	Settled bool
}

// End returns a channel that is closed when the advance finishes.
func (a *Advance) End() <-chan struct{} { return a.back.done }

// Advance starts increasing a key's counter. The caller must pass the returned operation to
// SendAdvances, unless its Settled field shows that no change is needed. If the operation cannot
// start yet, Advance returns what to wait for instead.
func (t *Table) Advance(k terms.Key, to terms.Seq, ifNone bool) (*Advance, Wait, *status.Failure) {
	return t.advance(k, to, ifNone, false)
}

// advance increases a key's counter. With the release flag, it gives the key's unused numbers back
// to the stores even if the counter is already high enough.
func (t *Table) advance(k terms.Key, to terms.Seq, ifNone, release bool) (*Advance, Wait, *status.Failure) {
	sec := t.Of(k)
	sec.mu.Lock()
	defer sec.mu.Unlock()
	if e, wait, fail := sec.here(k); e == 0 {
		return nil, wait, fail
	}
	switch {
	case sec.contradicted[k]:
		return nil, Wait{}, ErrUntrusted
	case sec.returning[k] != nil:
		return nil, Wait{End: sec.returning[k].done}, nil
	case sec.reservations[k] != nil:
		return nil, Wait{End: sec.reservations[k].done}, nil
	}
	defer t.cfg.Arena.Guard().Enter().Exit()
	a := &Advance{to: to, ifNone: ifNone}
	if cell, ok := t.cfg.Arena.Find(k); ok {
		cur, bound, closed := cell.Load()
		switch {
		case bound == 0:
			// The key has no reservation on this node, so the stores know all its issued numbers.
			delete(sec.gaps, k)
			sec.t.cfg.Arena.Free(k)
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

// SendAdvances sends counter increases to the stores. It first waits for the allocations in
// progress, so that the affected counters can no longer change.
func (t *Table) SendAdvances(all []*Advance) {
	if len(all) == 0 {
		return
	}
	items := make([]storelink.Item, len(all))
	for i, a := range all {
		items[i] = (*advanceItem)(a)
	}
	// This wait cannot be canceled, because the keys stay blocked until their operations are
	// submitted.
	_ = t.cfg.Arena.Guard().Wait(context.Background())
	if t.cfg.Queue.Submit(storelink.Release, items...) != nil {
		for _, it := range items {
			it.Done(state.OpResult{}, storelink.ErrClosed)
		}
	}
}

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
		return
	}
	a.back.Done(res, err)
	if o := a.back.sec.t.observer.Load(); o != nil {
		o.advanced(a.back.key)
	}
}

func (a *advanceItem) answer(res state.OpResult) (state.OpResult, error) {
	a.Existed = res.Existed
	switch res.Refusal {
	case state.OK:
		a.Before, a.Now, a.Settled = max(res.GapFrom, 1)-1, res.Floor, true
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
		// The key is migrating, so leave it blocked. The migration will release it.
		return res, storelink.ErrMoot
	case state.RefusedCur:
		a.Fail = ErrUntrusted
		a.back.sec.t.log.Error("advance refused", zap.Stringer("key", a.back.key))
	}
	return res, nil
}
