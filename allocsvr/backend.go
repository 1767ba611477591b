package allocsvr

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/dispatch"
	"github.com/seqsvr/seqsvr/allocsvr/issue"
	"github.com/seqsvr/seqsvr/allocsvr/keywatch"
	"github.com/seqsvr/seqsvr/allocsvr/sections"
	"github.com/seqsvr/seqsvr/allocsvr/storelink"
	"github.com/seqsvr/seqsvr/allocsvr/traffic"
	"github.com/seqsvr/seqsvr/internal/admission"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// backend implements dispatch.Local by running validated requests on this node.
type backend struct{ s *Server }

type scratch struct {
	asks  []issue.Ask
	reads []issue.Read
}

func scratchOf(r *dispatch.Request) *scratch {
	sc, ok := r.Scratch.(*scratch)
	if !ok {
		sc = new(scratch)
		r.Scratch = sc
	}
	return sc
}

func (b backend) Spaces(r *dispatch.Request) ([]terms.Space, error) {
	sv, err := b.s.awaitServing(func() context.Context {
		r.Waits(traffic.Section)
		return r.Context()
	}, r.Timeout)
	if err != nil {
		return nil, err
	}
	return sv.Spaces().All(), nil
}

// errNewSpace rejects a key in a newly created space that this node does not serve yet.
var errNewSpace = status.Refusef(seqpb.Code_CODE_NOT_READY, "this node does not serve the key's space yet")

// runnable reports whether an item still has to be executed. It first fails the item if its space
// is unknown.
func runnable(it *dispatch.Item, spaces *sections.Spaces) bool {
	if it.Pending() && !spaces.Have(it.Key) {
		it.Finish(errNewSpace)
	}
	return it.Pending()
}

// errSkipped is a placeholder error. The Issuer ignores any key whose error is already set.
var errSkipped = errors.New("skipped")

// toAwait filters the keys that are not in memory down to those that this node should load. It
// omits keys that can be forwarded, so that an outage on this node cannot delay them.
func (b backend) toAwait(r *dispatch.Request, sv *serving, cold []int, key func(int) terms.Key, skip func(int)) []int {
	if len(cold) == 0 || r.CanWait() && !r.Forwards() {
		return cold
	}
	// A node that has lost its leader and its lease forwards even its own keys. The forwarding client finds
	// a node that can serve them, or learns that the Set is down.
	serves := r.CanWait() && (b.s.session.Alive() || b.s.session.Leader() != "")
	table := b.s.hub.Load() // Use one route table, so that repeats of a key go to the same node in order.
	return slices.DeleteFunc(cold, func(i int) bool {
		if serves && sv.ServesExact(key(i)) {
			return false
		}
		if serves {
			if route, err := table.Lookup(key(i)); err != nil || !route.Owned() || route.Owner.Addr == b.s.cfg.Addr {
				return false
			}
		}
		skip(i)
		return true
	})
}

func (b backend) Alloc(r *dispatch.Request) error {
	sv, err := b.s.currentServing()
	if err != nil {
		return err
	}
	sc, spaces, items := scratchOf(r), sv.Spaces(), r.Items
	sc.asks = slices.Grow(sc.asks[:0], len(items))
	asks := sc.asks[:len(items)]
	clear(asks)
	for i := range items {
		if a, it := &asks[i], &items[i]; runnable(it, spaces) {
			a.Key, a.N, a.ID, a.FreshID = it.Key, it.N, it.ID, it.FreshID
		} else {
			a.Err = errSkipped
		}
	}
	cold := b.toAwait(r, sv, sv.issuer.AllocReady(asks), func(i int) terms.Key { return asks[i].Key }, func(i int) { asks[i].Fail(errSkipped) })
	var refused error
	if len(cold) > 0 {
		refused = awaitStores(r, sv, len(cold), &items[cold[0]])
	}
	switch {
	case len(cold) == 0:
	case refused != nil:
		for _, i := range cold {
			asks[i].Fail(refused)
		}
		if len(cold) == len(items) {
			return refused
		}
	case r.Incremental:
		if spaces.Exact(asks[cold[0]].Key) {
			r.Prefer = b.leaderAllocAddr(sv)
		}
		if c := sv.issuer.StartCold(asks, cold, b.timeout(r)); c != nil {
			r.Deferred = &deferredAlloc{c, items, asks}
		}
	default:
		sv.issuer.AllocCold(r.Context(), asks, cold, b.timeout(r), r.Partial)
	}
	for i := range items {
		finishAlloc(&items[i], &asks[i])
	}
	return nil
}

// leaderAllocAddr returns the address of the AllocSvr that runs in the store leader's process, or
// "" if there is none or it is this node.
func (b backend) leaderAllocAddr(sv *serving) string {
	leader := b.s.session.LeaderNode()
	if set := sv.hub.Load().Set(sv.Set()); set != nil && leader != b.s.cfg.Node {
		for _, n := range slices.Backward(set.Nodes) {
			if n.ID == leader {
				return n.Addr
			}
		}
	}
	return ""
}

func finishAlloc(it *dispatch.Item, a *issue.Ask) {
	switch {
	case a.Err == nil && a.First != 0:
		it.Finish(nil)
		it.Before, it.Value, it.Replayed, it.WindowSinceMs = a.First-1, a.First-1+terms.Seq(a.N), a.Replayed, a.Since
		if a.GapTo != 0 {
			it.Gaps = []status.Gap{{From: a.GapFrom, To: a.GapTo}}
		}
	case a.Err != nil && !errors.Is(a.Err, errSkipped):
		it.Finish(a.Err)
		it.WindowSinceMs = a.Since
	}
}

type deferredAlloc struct {
	*issue.Cold
	items []dispatch.Item
	asks  []issue.Ask
}

func (d *deferredAlloc) Park(report func(answered []int, done bool)) {
	d.Cold.Park(func(answered []int, done bool) {
		for _, i := range answered {
			finishAlloc(&d.items[i], &d.asks[i])
		}
		report(answered, done)
	})
}

func (b backend) Current(r *dispatch.Request) error {
	sv, err := b.s.currentServing()
	if err != nil {
		return err
	}
	if len(r.Items) > 0 && r.Items[0].Diff {
		b.diff(r, sv)
		return nil
	}
	if len(r.Items) == 1 && !r.CanWait() { // Fast path for a single-key Redis GET.
		if it := &r.Items[0]; it.Pending() && sv.Serves(it.Key) {
			read := [1]issue.Read{{Key: it.Key}}
			if sv.issuer.ReadReady(read[:]) == nil {
				it.Value, it.Presence = read[0].Value, read[0].Presence
				it.Finish(read[0].Err)
			}
		}
		return nil
	}
	sc, spaces := scratchOf(r), sv.Spaces()
	reads := slices.Grow(sc.reads[:0], len(r.Items))
	for i := range r.Items {
		if it := &r.Items[i]; runnable(it, spaces) {
			reads = append(reads, issue.Read{Key: it.Key})
		}
	}
	sc.reads = reads
	if cold := sv.issuer.ReadReady(reads); len(cold) > 0 {
		cold = b.toAwait(r, sv, cold, func(i int) terms.Key { return reads[i].Key }, func(i int) { reads[i].Err = errSkipped })
		if len(cold) > 0 && awaitReads(r, sv, reads, cold) {
			sv.issuer.ReadCold(r.Context(), reads, cold, b.timeout(r))
		}
	}
	for i := range r.Items {
		if it := &r.Items[i]; it.Pending() {
			if err := reads[0].Err; err == nil || !errors.Is(err, errSkipped) {
				it.Value, it.Presence = reads[0].Value, reads[0].Presence
				it.Finish(err)
			}
			reads = reads[1:]
		}
	}
	return nil
}

// awaitStores is Request.AwaitStores. If this node does not serve the witness yet, the wait that follows
// is for its section, and not for the stores.
func awaitStores(r *dispatch.Request, sv *serving, keys int, witness *dispatch.Item) error {
	err := r.AwaitStores(keys, witness)
	if !sv.Serves(witness.Key) && !sv.ServesExact(witness.Key) {
		r.Waits(traffic.Section)
	}
	return err
}

// awaitReads waits until the reads with the given indexes may go to the stores. Otherwise it fails them
// and returns false. reads has an entry for each pending item.
func awaitReads(r *dispatch.Request, sv *serving, reads []issue.Read, indexes []int) bool {
	key := reads[indexes[0]].Key
	witness := slices.IndexFunc(r.Items, func(it dispatch.Item) bool { return it.Pending() && it.Key == key })
	err := awaitStores(r, sv, len(indexes), &r.Items[witness])
	if err != nil {
		for _, i := range indexes {
			reads[i].Err = err
		}
	}
	return err == nil
}

// awaitPending waits until the pending items may go to the stores. A request without a local key does
// not wait, so that these stores cannot delay its forwarding.
func awaitPending(r *dispatch.Request, local func(terms.Key) bool) error {
	for i := range r.Items {
		if it := &r.Items[i]; it.Pending() && local(it.Key) {
			return r.AwaitStores(len(r.Items)-i, it)
		}
	}
	return nil
}

func (b backend) Advance(r *dispatch.Request) error {
	sv, err := b.s.currentServing()
	if err != nil || !r.CanWait() {
		return err
	}
	asks := make([]issue.Advance, 0, len(r.Items))
	for i := range r.Items {
		if it := &r.Items[i]; runnable(it, sv.Spaces()) {
			asks = append(asks, issue.Advance{Key: it.Key, To: it.To, IfNone: it.IfNone, Issued: it.Issued})
		}
	}
	if len(asks) < admission.AdvanceKeys {
		served := func(k terms.Key) bool { return sv.Serves(k) || sv.ServesExact(k) }
		if err := awaitPending(r, served); err != nil {
			return err
		}
	}
	r.Waits(traffic.Stores) // A large advance has passed no gate.
	sv.issuer.Advance(r.Context(), asks, b.timeout(r))
	for i := range r.Items {
		if it := &r.Items[i]; it.Pending() {
			it.Before, it.Value, it.Presence = asks[0].Before, asks[0].Now, asks[0].Presence
			it.Finish(asks[0].Err)
			asks = asks[1:]
		}
	}
	return nil
}

// Gaps returns the keys' skipped ranges. It reads the stores, so this node need not own the keys.
func (b backend) Gaps(r *dispatch.Request) error {
	sv, err := b.s.currentServing()
	if err != nil || !r.CanWait() {
		return err
	}
	// Reject keys of other Sets before contacting the stores. The request can then be forwarded
	// even if this Set's stores are down.
	for i := range r.Items {
		if route, err := sv.hub.Load().Lookup(r.Items[i].Key); err == nil && route.Set != sv.Set() {
			return status.Refusef(seqpb.Code_CODE_NOT_OWNER, "%v", storelink.ErrElsewhere)
		}
	}
	if fail := sv.Closed(); fail != nil {
		return fail
	}
	if err := awaitPending(r, sv.Ranges().Has); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(r.Context(), b.timeout(r))
	defer cancel()
	found, err := b.s.session.ReadGaps(ctx, itemKeys(r)...)
	if errors.Is(err, storelink.ErrElsewhere) {
		return status.Refusef(seqpb.Code_CODE_NOT_OWNER, "%v", err)
	}
	if err != nil {
		return sv.issuer.ReadFailure(err)
	}
	gaps, err := status.ParseGapsOf(len(r.Items), found.Gaps)
	for i := range gaps {
		if it := &r.Items[i]; it.Pending() {
			it.Gaps = gaps[i]
			if i < len(found.Bounds) {
				it.MaxSeq = int64(found.Bounds[i])
			}
			it.Finish(nil)
		}
	}
	return err
}

func (b backend) Watch(keys []terms.Key, intervalMs uint32, to keywatch.Subscriber) error {
	sv, err := b.s.currentServing()
	if err != nil {
		return err
	}
	return sv.issuer.Watch(keys, intervalMs, to)
}

func (b backend) timeout(r *dispatch.Request) time.Duration { return min(r.Timeout, b.s.cfg.MaxWait) }

func itemKeys(r *dispatch.Request) []terms.Key {
	keys := make([]terms.Key, len(r.Items))
	for i := range keys {
		keys[i] = r.Items[i].Key
	}
	return keys
}
