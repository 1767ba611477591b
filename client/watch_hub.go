package client

// A watched key moves through these places, and is in one at a time:
//
//	watchHub.unplaced   until its route has been looked up
//	watchTarget.queue   until a stream to that node takes it
//	keyStream.keys      while the node watches it, or until a move resends it (watch_move.go)
//	watchRetry.keys     after a failure, until the back-off is over
//
// A node says when one of its keys has moved, so a new route table costs nothing for the keys in streams.
// A removed key leaves its stream at once, and the other places when they next get to it.

import (
	"slices"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/router"
)

// stepKeys is how many keys are handled before the hub's lock is released.
const stepKeys = 4096

// watchHub puts the keys of all watches of a client on streams. Its goroutine starts with the first key.
type watchHub struct {
	c     *Client
	wake  chan struct{}
	start sync.Once
	// streams counts the goroutines of the streams.
	streams sync.WaitGroup

	mu       sync.Mutex
	byID     keysByID
	unplaced keyQueues
	targets  map[targetID]*watchTarget
	retries  []*watchRetry
	// moves holds those that wait for a back-off.
	moves []*watchMove
}

func newWatchHub(c *Client) *watchHub {
	return &watchHub{c: c, wake: make(chan struct{}, 1), byID: keysByID{}, targets: map[targetID]*watchTarget{}}
}

// inSteps calls f for each item under the hub's lock, which it releases now and then.
func inSteps[T any](h *watchHub, items []T, f func(T)) {
	for step := range slices.Chunk(items, stepKeys) {
		h.mu.Lock()
		for _, item := range step {
			f(item)
		}
		h.mu.Unlock()
	}
}

func withoutRemoved(keys []*watchedKey) []*watchedKey {
	return slices.DeleteFunc(keys, func(k *watchedKey) bool { return k.removed })
}

// place takes a new key. The caller must hold h.mu, and must have entered the client.
func (h *watchHub) place(k *watchedKey) {
	h.start.Do(func() { h.c.background.Go(h.run) })
	h.byID.add(k)
	h.reroute(k)
}

// reroute takes a key that is in no stream or queue. The caller must hold h.mu.
func (h *watchHub) reroute(k *watchedKey) {
	h.unplaced.add(k)
	notify.Ring(h.wake)
}

// remove ends a key's watch. The caller must hold h.mu.
func (h *watchHub) remove(k *watchedKey) {
	k.removed = true
	h.byID.remove(k)
	if s := k.stream; s != nil {
		s.detach(k)
		s.removals = append(s.removals, k.index)
		notify.Ring(h.wake)
	}
}

func (h *watchHub) run() {
	defer h.streams.Wait()
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	var seen *router.Table
	for {
		t, changed := h.c.routes.hub.Watch()
		next := h.step(seen, t)
		seen = t
		timer.Stop()
		if !next.IsZero() {
			timer.Reset(time.Until(next))
		}
		select {
		case <-changed:
		case <-h.wake:
		case <-timer.C:
		case <-h.c.base.Done():
			return
		}
	}
}

// step moves keys towards their streams. It returns when it must run again without an event, or zero.
func (h *watchHub) step(before, t *router.Table) (next time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	now, rerouted := time.Now(), before != nil && before != t
	// The cluster that follows a provisional one may number its spaces differently, as a restored one may.
	restored := rerouted && (t.LastRestore() > before.LastRestore() || t.ClusterID != before.ClusterID)
	if restored {
		h.forgetValues(t)
	}
	h.retries = slices.DeleteFunc(h.retries, func(r *watchRetry) bool {
		due := !r.due.After(now) || (rerouted && waitsForRoutes(r.code))
		if due {
			h.unplaced.add(r.keys...)
			r.keys = nil
		}
		return due
	})
	next = h.startMoves(t, now)
	h.route(t)
	for id, target := range h.targets {
		if restored {
			target.abandon(errRestored)
		} else if rerouted && hasLeft(before, t, id.addr) {
			target.abandon(errLeftCluster) // The node may be too dead to say so.
		}
		next = earlier(next, target.send(now))
		if len(target.streams)+target.queue.len() == 0 {
			delete(h.targets, id)
		}
	}
	for _, r := range h.retries {
		next = earlier(next, r.due)
	}
	return next
}

// forgetValues discards the values, positions and space IDs from before a restore, which can lower counters. The caller
// must end all streams before it releases the lock, so that their keys are watched anew.
func (h *watchHub) forgetValues(t *router.Table) {
	for _, m := range h.moves {
		m.dissolve(h)
	}
	for _, target := range h.targets {
		for _, s := range target.streams {
			s.giveUpPosition()
		}
	}
	old := h.byID
	h.byID = keysByID{}
	for _, next := range old {
		for k := next; k != nil; k = next {
			if id, space, err := k.key.resolve(t); err == nil { // Otherwise the nodes refuse the key, and say why.
				k.id, k.space = id, space
			}
			next, k.prevInSlot = k.nextInSlot, nil
			k.value, k.seen, k.valueDue = 0, false, false
			h.byID.add(k)
		}
	}
}

// earlier returns the earlier of two times, of which a zero one means never.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || (!b.IsZero() && b.Before(a)) {
		return b
	}
	return a
}

// route moves some of the unplaced keys to the queues of their nodes.
func (h *watchHub) route(t *router.Table) {
	keys := slices.Concat(h.unplaced.joins.cut(stepKeys), h.unplaced.resent.cut(stepKeys))
	if h.unplaced.len() > 0 {
		notify.Ring(h.wake)
	}
	failures := h.newFailures(nil)
	for _, k := range keys {
		if k.removed {
			continue
		}
		addr, set, err := h.addressOf(t, k.id, k.retry)
		if err != nil { // A retry refreshes the routes of one Set, so the hint keeps the Sets' keys apart.
			failures.add(k, &reply{code: seqpb.Code_CODE_NOT_READY, cause: err, hint: hint{set: set}})
			continue
		}
		h.target(targetID{addr, k.space.Name, k.watch.user}).queue.add(k)
	}
	failures.schedule()
}

func (h *watchHub) target(id targetID) *watchTarget {
	if h.targets[id] == nil {
		h.targets[id] = &watchTarget{targetID: id, hub: h}
	}
	return h.targets[id]
}

// addressOf returns the node that is to watch a key after its last failure, which may be nil, and the key's Set.
func (h *watchHub) addressOf(t *router.Table, id terms.Key, r *watchRetry) (addr, set string, err error) {
	route, exact, err := h.c.routes.lookup(t, id, false)
	if err != nil {
		return "", "", err
	}
	addr = route.Owner.Addr
	if r != nil && exact && r.code == seqpb.Code_CODE_BUSY && r.node != nil {
		addr = nodeAfter(t.Set(route.Set), r.node.addr) // Any node serves the key, and another may have room.
	} else if r != nil {
		addr = r.route(&route)
	}
	if addr == "" {
		return "", route.Set, errNoOwner
	}
	return addr, route.Set, nil
}

// nodeAfter returns the node that follows the given one in a Set, or "" if the Set has none.
func nodeAfter(set *router.SetRoutes, addr string) string {
	if len(set.Nodes) == 0 {
		return ""
	}
	at := slices.IndexFunc(set.Nodes, func(n router.Node) bool { return n.Addr == addr })
	return set.Nodes[(at+1)%len(set.Nodes)].Addr
}
