package issue

// A space can switch between ordinary and exact while it serves. The stores' view of the space
// decides (storesvr/state/exact.go). This node learns of a switch later, from its routes, and is safe
// meanwhile because the stores refuse the operation of the other kind of space.
//
// To exact:
//
//   - Until it learns of the switch, the owner issues the numbers that it has reserved. It can reserve
//     no more.
//   - While the owner holds a reservation for a key, the stores refuse to allocate (RefusedHeld). The
//     item then needs the owner, which releases the key and commits again, so no number is skipped.
//     Any other node fails the item with a redirect, and the call is repeated at the owner.
//   - For terms.SwitchOverlap, a caller's request ID may be the retry of a call that was served from
//     memory. Only the owner's deduplication cache knows, so the item needs the owner for that too.
//   - A fresh ID (Ask.FreshID) is exempt from that search. An owner that has not learned of the switch
//     therefore refuses it: numbers from memory would be lost to a retry.
//
// To ordinary:
//
//   - The stores refuse new allocations (RefusedKind). The item pauses and asks them again until
//     this node has learned of the switch. It is then served by the owner, from a reservation.
//   - For terms.SwitchOverlap, a request ID may be the retry of a call that the stores committed. The
//     item therefore goes to the stores first, which answer with the old numbers or with RefusedKind.
//
// Each node measures terms.SwitchOverlap on its monotonic clock, from when it learns of the switch. Only
// a process that starts during the overlap compares its wall clock with the time that the switch records.
//
// An item that is in committing during a switch stays there: the order of the Raft log decides whether
// it gets numbers or a refusal.

import (
	"github.com/seqsvr/seqsvr/allocsvr/requestid"
	"github.com/seqsvr/seqsvr/allocsvr/sections"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

var errSwitched = &status.Failure{Code: seqpb.Code_CODE_NOT_READY, Message: "the key's space is being switched; try again"}

// switchProgress is what an item has learned about a switch of its space. It is zero otherwise.
type switchProgress struct {
	// held is set from a RefusedHeld until the key's release is attempted.
	held bool
	// notInStores is set once the stores have missed the request ID, in a space that is now ordinary.
	notInStores bool
}

// viaStores reports whether an allocation must be sent to the stores, which is always true in an
// exact space. Shortly after a space becomes ordinary, it is still true for requests with an ID,
// because they may be retries of allocations that the stores committed.
func viaStores(spaces *sections.Spaces, a *Ask) bool {
	sp := spaces.EverExact(a.Key)
	return sp != nil && (sp.Exact || (a.ID != nil && spaces.Overlaps(a.Key)))
}

// needsStores is viaStores for an item, which asks the stores only once in an ordinary space.
func (s *Issuer) needsStores(a *Ask, it *item) bool {
	if it.switching.notInStores {
		return s.cfg.Table.Spaces().Exact(a.Key)
	}
	return viaStores(s.cfg.Table.Spaces(), a)
}

// switchedMeanwhile reports whether the space has become exact since an Ask was found to be ordinary.
// The ordinary path asks after it has locked the request ID. Until then, a copy of the request may have
// missed the ID in the cache and gone on to the stores, so that both would get numbers.
func (s *Issuer) switchedMeanwhile(a *Ask) bool { return s.cfg.Table.Spaces().Exact(a.Key) }

// An ownerTask is what the key's owner must do before an item may be committed.
type ownerTask uint8

const (
	noTask ownerTask = iota
	searchCache
	releaseKey
)

// ownerTaskFor returns the next task for an item that needs the stores. The cache comes first, because
// a hit makes the commit unnecessary. It is searched after a switch in either direction.
func (s *Issuer) ownerTaskFor(a *Ask, it *item) ownerTask {
	mayBeCached := a.ID != nil && !a.FreshID && !a.holdsIDLock()
	switch {
	case mayBeCached && s.cfg.Table.Spaces().Overlaps(a.Key):
		return searchCache
	case it.switching.held:
		return releaseKey
	}
	return noTask
}

// searchCache answers the retry of a call that this node served from memory. Only a miss lets the item
// go on to the stores, which do not know that call and would issue a second number.
//
// The miss locks the ID until the item finishes. Otherwise a copy of the request could be served from
// memory while this item is with the stores.
func (c *Cold) searchCache(a *Ask, it *item) {
	was := c.s.lookUpID(a)
	switch {
	case a.answered():
		it.finish()
	case was.Kind == requestid.Hit:
		it.wait = c.s.startReplay(a.Key, was.First)
	case !a.holdsIDLock(): // The original is in flight, or the cache is being handed over.
		it.wait = pauseFor(pollPause, errDuplicateInFlight)
	default:
		// After a miss, go on at once, so that the items of one key share a submission.
		c.pollExact(a, it)
	}
}

// releaseKey starts to return the key's unused numbers to the stores. The item is routed again
// afterwards, and if the key is still held then, the stores refuse it again.
func (c *Cold) releaseKey(a *Ask, it *item) {
	it.switching.held = false
	release, obstacle, fail := c.s.cfg.Table.Release(a.Key)
	switch {
	case fail != nil:
		it.fail(a, fail)
	case release != nil:
		c.releases = append(c.releases, release)
		it.wait = blockedUntil(release.End())
	default:
		it.wait = waitFor(obstacle)
	}
}

// refusedAsHeld handles RefusedHeld: the key's owner still has a reservation.
func (it *item) refusedAsHeld() {
	it.switching.held = true
	it.wait = wait{state: runnable}
}

// refusedAsOrdinary handles RefusedKind: at the stores the space is ordinary, and the request ID is
// unknown.
func (s *Issuer) refusedAsOrdinary(it *item) {
	if s.cfg.Table.Spaces().Exact(it.key) {
		// This node and the stores disagree, until the news of a switch has reached both.
		it.wait = pauseFor(refusedPause, errSwitched)
		return
	}
	it.switching.notInStores = true
	it.wait = wait{state: runnable}
}
