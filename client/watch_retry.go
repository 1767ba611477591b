package client

import (
	"errors"
	"time"

	"github.com/seqsvr/seqsvr/internal/backoff"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

const (
	// fullRetryInterval is the longest delay between retries to a node that has reached its limit of
	// watched keys. To reduce the node's load, the client switches to this slower rate after it has
	// reported the failure to the caller.
	fullRetryInterval = 2 * time.Second
	// retryDelayPerKey lengthens each back-off but the first, so that routing a million keys again and
	// again does not take a whole core.
	retryDelayPerKey = time.Microsecond
)

var errNoOwner = errors.New("its section has no owner yet")

// watchRetry is a failure that some watched keys have had together, after the same earlier ones. They
// share its back-off, so the loss of a node costs one retry state and not a million.
type watchRetry struct {
	attempt
	// keys waits for the back-off.
	keys []*watchedKey
	// lost is when the updates of the keys stopped. overdue is set once that is longer ago than the
	// default timeout.
	lost    time.Time
	overdue bool
	// permanent is set if the keys are not tried again.
	permanent bool
}

func (r *watchRetry) failureOf(k *watchedKey) KeyFailure {
	err := &Error{Kind: kindOfRead(r.code), Key: k.key, Epoch: uint64(r.epoch), Err: r.cause, watch: true}
	if r.permanent {
		err = &Error{Kind: Kind(r.code), Key: k.key, Err: r.cause, reads: true}
	}
	if r.node != nil {
		err.Owner = r.node.addr
	}
	return KeyFailure{k.key, err}
}

// watchFailures sorts the keys that fail at one moment into retries. The hub's lock must be held from its
// creation until schedule has returned.
type watchFailures struct {
	hub *watchHub
	// node is where the keys failed, or nil if they had no route.
	node    *node
	retries map[failureID]*watchRetry
}

type failureID struct {
	before *watchRetry
	code   seqpb.Code
	hint   hint
}

func (h *watchHub) newFailures(n *node) *watchFailures {
	return &watchFailures{hub: h, node: n}
}

// add takes a key that is in no stream or queue.
func (f *watchFailures) add(k *watchedKey, why *reply) {
	id := failureID{k.retry, why.code, why.hint}
	r := f.retries[id]
	if r == nil {
		if f.retries == nil {
			f.retries = map[failureID]*watchRetry{}
		}
		r = f.newRetry(k.retry, k.id, why)
		f.hub.retries = append(f.hub.retries, r)
		f.retries[id] = r
	}
	k.retry = r
	if r.permanent || (r.overdue && !k.unwatched) {
		k.unwatched, k.failureDue = true, true
		k.report()
	}
	if !r.permanent {
		r.keys = append(r.keys, k)
	}
}

// newRetry decides what follows a failure. The key stands for all that share the retry.
func (f *watchFailures) newRetry(before *watchRetry, id terms.Key, why *reply) *watchRetry {
	c, now := f.hub.c, time.Now()
	r := &watchRetry{lost: now}
	if before != nil {
		r.attempt, r.lost = before.attempt, before.lost
	}
	r.node, r.code, r.cause = f.node, why.code, why.cause
	route, exact, _ := c.routes.lookup(c.routes.hub.Load(), id, false)
	r.exact = exact
	r.route(&route)
	next, refresh := stepWait, true
	if f.node != nil {
		elsewhere := c.routes.recordFailure(&r.attempt, id, false, why)
		next, refresh = decide(outcome{code: why.code, idempotent: true, elsewhere: elsewhere, redirects: r.redirects})
	}
	if refresh {
		c.routes.refreshFor(r.set)
	}
	r.due = time.Time{}
	switch next {
	case stepNow:
		r.redirects++
	case stepFail:
		r.permanent = true
	default:
		r.overdue = now.Sub(r.lost) >= c.opts.defaultTimeout
		wait := delay(r.code, r.waits, c.opts.rand.float())
		if r.overdue && r.code == seqpb.Code_CODE_BUSY {
			wait = backoff.Policy{First: fullRetryInterval, Longest: fullRetryInterval}.DelayWith(0, c.opts.rand.float())
		}
		r.due, r.waits, r.redirects = now.Add(wait), r.waits+1, 0
	}
	return r
}

// schedule starts the back-offs.
func (f *watchFailures) schedule() {
	for _, r := range f.retries {
		if !r.due.IsZero() && r.waits > 1 {
			r.due = r.due.Add(time.Duration(len(r.keys)) * retryDelayPerKey)
		}
		notify.Ring(f.hub.wake)
	}
}
