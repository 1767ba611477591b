package issue

import (
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// The items of one request for one key get their numbers in request order:
//
//   - An item waits behind the item before it, unless both go to the stores in one submission.
//     Separate submissions may be applied in any order.
//   - After an item fails for a reason that callers retry, the items behind it fail too, so that
//     they can be retried in order.
//   - If the stores refuse an item and accept a later one, the refused item fails.

var (
	errOvertaken   = &status.Failure{Code: seqpb.Code_CODE_NOT_READY, Message: "the stores refused this allocation, and accepted a later one for the same key"}
	errBehindDoubt = &status.Failure{Code: seqpb.Code_CODE_NOT_READY, Message: "the stores did not confirm an earlier allocation for the same key"}
)

// keyOrder is what one call of Cold.poll knows about the key whose items it is checking.
type keyOrder struct {
	key terms.Key
	// lastCommit is the key's last submitted operation, or nil. lastAt is its index in Cold.todo.
	lastCommit *commit
	lastAt     int
	// failure is the retryable failure of an earlier item, or nil.
	failure error
}

// orderFrom starts on the key whose first item has the given index.
func (c *Cold) orderFrom(first int) keyOrder {
	k := keyOrder{key: c.todo[first].key}
	for i := first; i < len(c.todo) && c.todo[i].key == k.key; i++ {
		if c.todo[i].state == committing {
			k.lastCommit, k.lastAt = c.todo[i].commit, i
		}
	}
	return k
}

// keepOrder reports whether the item at index i may be routed now. Otherwise it fails the item, or
// makes it wait for another item of its key. earlier holds the preceding items that are still
// unanswered. The item must not be in committing or replaying, whose results cannot be discarded.
func (c *Cold) keepOrder(k *keyOrder, i int, earlier []item) (inTurn bool) {
	it := &c.todo[i]
	a := &c.asks[it.at]
	var previous *item
	if n := len(earlier); n > 0 && earlier[n-1].key == it.key {
		previous = &earlier[n-1]
	}
	switch {
	case it.overtaken:
		it.fail(a, errOvertaken)
	case k.failure != nil:
		it.fail(a, k.failure)
	case i < k.lastAt:
		// The stores refused this item, and may yet accept a later one.
		it.wait = blockedUntil(k.lastCommit.done)
	case previous == nil:
		return true
	case c.unsent(previous) && c.s.needsStores(a, it):
		return true // Both go in one submission.
	default:
		it.wait = previous.follower()
		it.switching.held = false // The previous item has the key released, if it must be.
	}
	return false
}

// unsent reports whether the item's commit is the last that the current poll has collected.
func (c *Cold) unsent(it *item) bool {
	return len(c.commits) > 0 && c.commits[len(c.commits)-1] == it.commit
}

// record notes the outcome of an item. earlier holds the preceding items that are still unanswered.
func (k *keyOrder) record(a *Ask, earlier []item) {
	if a.Err != nil {
		switch status.CodeOf(a.Err) {
		case seqpb.Code_CODE_INVALID_ARGUMENT, seqpb.Code_CODE_EXHAUSTED, seqpb.Code_CODE_REQUEST_ID_EXPIRED: // these depend on the item
		case seqpb.Code_CODE_UNKNOWN_RESULT: // it would be untrue of items that were never sent
			k.failure = errBehindDoubt
		default:
			k.failure = a.Err
		}
		return
	}
	if a.Replayed {
		return
	}
	for i := len(earlier) - 1; i >= 0 && earlier[i].key == k.key && !earlier[i].overtaken; i-- {
		earlier[i].overtaken = true
	}
}
