package issue

import (
	"cmp"
	"errors"
	"math"
	"sync/atomic"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/requestid"
	"github.com/seqsvr/seqsvr/allocsvr/sections"
	"github.com/seqsvr/seqsvr/allocsvr/storelink"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// In an exact (gapless) key space, every allocation is committed to the stores with a request ID,
// so retries are safe. Any node can serve any key, without a lease.
//
// Just after a space switches to exact mode (see storesvr/state/exact.go), a key's owner must still
// give back its unused numbers, and answer retries of the requests that it served before the
// switch.

// refusedPause is the delay before retrying an operation that the stores rejected temporarily.
const refusedPause = 5 * time.Millisecond

var (
	errInDoubt  = &status.Failure{Code: seqpb.Code_CODE_UNKNOWN_RESULT, Message: "the stores did not confirm the allocation in time: retry with the same request ID"}
	errSwitched = &status.Failure{Code: seqpb.Code_CODE_NOT_READY, Message: "the key's space is being switched; try again"}
)

// atOnce is a Wait that has already ended, so the request is retried immediately.
var atOnce = func() sections.Wait {
	done := make(chan struct{})
	close(done)
	return sections.Wait{End: done}
}()

// exactState tracks the progress of an allocation that the stores commit.
type exactState struct {
	commit *commit
	// Set if the stores rejected the allocation because the key's owner still has reserved numbers.
	reserved bool
	// cacheChecked is true once the local deduplication cache was searched for the request ID
	// without a match. storesChecked is the same for the stores.
	cacheChecked, storesChecked bool
}

// The commit type is one allocation queued for the stores. Its result is set before the done
// channel is closed.
type commit struct {
	key terms.Key
	id  [IDBytes]byte
	n   uint32
	// Number of send attempts, or negative once the caller has given up.
	sent atomic.Int32
	res  state.OpResult
	err  error
	done chan struct{}
}

// Fill implements storelink.Item. It builds the store operation, and returns false if the
// allocation was canceled.
func (c *commit) Fill(op *state.Op) bool {
	*op = state.Op{Kind: state.OpAlloc, Key: c.key, Step: terms.Seq(c.n), ID: c.id}
	return c.sent.Add(1) > 0
}

// Done implements storelink.Item.
func (c *commit) Done(res state.OpResult, err error) {
	c.res, c.err = res, err
	close(c.done)
}

// withdraw cancels the operation if it was never sent, and reports whether it did. If force is
// true, it also prevents retries of an operation that was sent.
func (c *commit) withdraw(force bool) (neverSent bool) {
	if force {
		return c.sent.Swap(math.MinInt32) == 0
	}
	return c.sent.CompareAndSwap(0, math.MinInt32)
}

// ViaStores reports whether an allocation must be sent to the stores, which is always true in an
// exact (gapless) space. Shortly after a space leaves exact mode, it is still true for requests
// with an ID, because they may be retries of allocations that the stores committed.
func (s *Issuer) ViaStores(a *Ask) bool { return viaStores(s.cfg.Table.Spaces(), a) }

func viaStores(spaces *sections.Spaces, a *Ask) bool {
	sp := spaces.EverExact(a.Key)
	return sp != nil && (sp.Exact || a.ID != nil && sp.Overlaps())
}

// needsStores reports whether the next attempt at this allocation must go to the stores.
func (s *Issuer) needsStores(a *Ask, p *pending) bool {
	return p.replay == nil && (p.commit != nil || s.ViaStores(a) && (!p.storesChecked || s.cfg.Table.Spaces().Exact(a.Key)))
}

// pollExact answers an allocation in an exact space, or prepares its next store operation.
func (c *Cold) pollExact(a *Ask, p *pending) (answered bool) {
	s, t := c.s, c.s.cfg.Table
	if p.commit != nil {
		return s.committed(a, p)
	}
	if a.token != nil { // The key's space switched to exact mode during this request.
		a.token.Abort()
		a.token, p.cacheChecked = nil, true
	}
	p.original = nil
	sp := t.Spaces().EverExact(a.Key)
	// Shortly after a switch to or from exact mode, this request may be a retry of one that was
	// served from memory. Only the local deduplication cache has that result.
	checkCache := !p.cacheChecked && a.ID != nil && !a.FreshID && sp.Overlaps()
	var fail *status.Failure
	switch {
	case !t.Ranges().Has(a.Key), !t.Serves(a.Key) && (p.reserved || checkCache):
		var epoch terms.Epoch
		if epoch, p.wait, fail = t.Here(a.Key); epoch != 0 {
			p.wait = atOnce
		}
		p.reserved = false
	case t.Closed() != nil:
		fail = t.Closed()
	case s.cfg.Leaving != nil && s.cfg.Leaving() && !t.Serves(a.Key):
		fail = sections.ErrStopping
	case checkCache:
		if s.checkCache(a, p) {
			return true
		}
		// After a miss, go on at once, so that the items of one key share a submission.
		return a.token != nil && c.pollExact(a, p)
	case p.reserved:
		var release *sections.Advance
		if release, p.wait, fail = t.Release(a.Key); release != nil {
			c.releases, p.wait = append(c.releases, release), sections.Wait{End: release.End()}
		}
		p.reserved = false
	default:
		p.commit = &commit{key: a.Key, n: a.N, done: make(chan struct{})}
		if a.ID != nil {
			p.commit.id = *a.ID
		} else {
			p.commit.id = s.ids.Next()
		}
		c.commits, p.wait = append(c.commits, p.commit), sections.Wait{End: p.commit.done}
	}
	if fail != nil {
		a.Fail(fail)
	}
	return fail != nil
}

// checkCache searches the deduplication cache for a result that this node returned before the space
// became exact.
func (s *Issuer) checkCache(a *Ask, p *pending) (answered bool) {
	switch was := s.begin(a); {
	case a.answered():
		return true
	case was.Kind == requestid.Hit:
		p.replay = s.startReplay(a.Key, was.First)
		p.wait = sections.Wait{End: p.replay.done}
	case a.token == nil:
		p.wait = sections.Wait{Late: errDuplicateInFlight, Until: time.Now().Add(pollPause)}
	}
	return false
}

func (s *Issuer) committed(a *Ask, p *pending) (answered bool) {
	c, t := p.commit, s.cfg.Table
	p.commit = nil
	var fail *status.Failure
	switch res, sent := c.res, c.sent.Load(); {
	case c.err != nil && sent > 0, res.Refusal == state.RefusedClosed && sent > 1:
		fail = errInDoubt // an earlier attempt may have been applied
	case c.err != nil:
		if !errors.As(c.err, &fail) {
			fail = sections.ErrStopping
		}
	case res.Refusal == state.OK:
		a.Result = Result{First: res.Floor + 1, Count: a.N, HoleFrom: res.HoleFrom, HoleTo: res.HoleTo, Replayed: res.Replayed && a.ID != nil}
		if a.ID != nil {
			// Deduplication is guaranteed only from the latest of these start times.
			a.Since = max(a.Since, s.requestsSince(), t.Spaces().EverExact(a.Key).RequestsSinceMS())
		}
		t.Committed(a.N, res.HoleTo != 0)
		return true
	case res.Refusal == state.RefusedHeld:
		p.reserved, p.wait = true, atOnce
	case res.Refusal == state.RefusedKind && !t.Spaces().Exact(a.Key):
		p.storesChecked, p.wait = true, atOnce
	case res.Refusal == state.RefusedKind:
		p.wait = sections.Wait{Until: time.Now().Add(refusedPause), Late: errSwitched}
	case res.Refusal == state.RefusedRange, res.Refusal == state.RefusedFrozen:
		p.wait = sections.Wait{Until: time.Now().Add(refusedPause), Late: sections.ErrMoving}
	case res.Refusal == state.RefusedClosed:
		fail = cmp.Or(t.Closed(), status.Refusef(seqpb.Code_CODE_NOT_READY, "the Set is closed: seqctl status says why"))
	case res.Refusal == state.RefusedExhausted:
		fail = sections.ErrExhausted
	case res.Refusal == state.RefusedCount:
		fail = status.Refusef(seqpb.Code_CODE_INVALID_ARGUMENT, "%v", &requestid.MismatchError{Key: a.Key, Was: uint32(res.Bound - res.Floor), Want: a.N})
	default:
		fail = status.Refusef(seqpb.Code_CODE_INVALID_ARGUMENT, "the store group refuses the key: %v", res.Refusal)
	}
	if fail != nil {
		a.Fail(fail)
	}
	return fail != nil
}

func (s *Issuer) requestsSince() uint64 {
	if session, ok := s.cfg.Store.(*storelink.Session); ok {
		return session.RequestsSince()
	}
	return 0
}

func (c *Cold) send() {
	t := c.s.cfg.Table
	t.SendAdvances(c.releases)
	if fail := t.Submit(c.commits); fail != nil {
		for _, op := range c.commits {
			op.Done(state.OpResult{}, fail)
		}
	}
	c.releases, c.commits = nil, nil
}

// expire fails a request that timed out or was canceled. Unless force is set, keys with an
// operation already sent to the stores keep waiting, so that their outcome is known.
func (c *Cold) expire(why error, force bool) {
	rest := c.todo[:0]
	for i := range c.todo {
		p := &c.todo[i]
		switch op := p.commit; {
		case op != nil && closed(op.done) && c.s.committed(&c.asks[p.at], p):
			c.answered = append(c.answered, p.at)
		case p.commit == nil || op.withdraw(force):
			c.fail(p, c.s.timeoutFailure(p.wait.Late, why))
		case force:
			c.fail(p, errInDoubt)
		default:
			rest = append(rest, *p)
		}
	}
	c.todo = rest
}
