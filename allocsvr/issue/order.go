package issue

import (
	"github.com/seqsvr/seqsvr/allocsvr/sections"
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
		if op := c.todo[i].commit; op != nil {
			k.lastCommit, k.lastAt = op, i
		}
	}
	return k
}

// idle reports whether the item has no operation of its own whose result it needs.
func (p *pending) idle() bool { return p.commit == nil && p.replay == nil }

// forbids returns why an item must fail to keep the order, or nil.
func (k *keyOrder) forbids(p *pending) error {
	switch {
	case !p.idle():
		return nil
	case p.overtaken:
		return errOvertaken
	}
	return k.failure
}

// holdBack reports whether the item at index i must wait for another item of its key, and sets its
// wait if so. earlier holds the preceding items that are still unanswered.
func (c *Cold) holdBack(k *keyOrder, i int, earlier []pending) bool {
	p := &c.todo[i]
	if !p.idle() {
		return false
	}
	if i < k.lastAt {
		p.wait = sections.Wait{End: k.lastCommit.done}
		return true
	}
	if len(earlier) == 0 || earlier[len(earlier)-1].key != p.key {
		return false
	}
	previous := &earlier[len(earlier)-1]
	unsent := len(c.commits) > 0 && c.commits[len(c.commits)-1] == previous.commit
	if unsent && c.s.needsStores(&c.asks[p.at], p) {
		return false
	}
	p.follow(*previous)
	p.reserved = false // the previous item has the key released, if it must be
	return true
}

// record notes the outcome of an item. earlier holds the preceding items that are still unanswered.
func (k *keyOrder) record(a *Ask, earlier []pending) {
	if a.Err != nil {
		switch status.CodeOf(a.Err) {
		case seqpb.Code_CODE_INVALID_ARGUMENT, seqpb.Code_CODE_EXHAUSTED: // these depend on the item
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
