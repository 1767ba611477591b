package allocsvr

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/storelink"
	"github.com/seqsvr/seqsvr/internal/dispatch"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// backend implements dispatch.Local: it passes admitted keys to the issuer.
type backend struct{ s *Server }

// hurried is less than a durable write takes. A caller with a shorter timeout wants its warm keys
// now and retries the cold ones, so their reservations are started but not awaited.
const hurried = 2 * time.Millisecond

// scratch is reusable memory for the pending items of a request.
type scratch struct {
	// index has the position in Request.Items of each ask or read.
	index []int
	asks  []Ask
	reads []Read
}

var scratches = sync.Pool{New: func() any { return new(scratch) }}

func (b backend) Spaces(r *dispatch.Request) ([]terms.Space, error) {
	sv, err := b.s.arrived(r.Context, r.Timeout)
	if err != nil {
		return nil, err
	}
	return sv.Spaces().All(), nil
}

// errNewSpace is for a key whose space is in the routing table but has not reached the session yet.
var errNewSpace = status.Refusef(seqpb.Code_CODE_NOT_READY, "this node does not serve the key's space yet")

// pending lists the request's pending items. The caller returns the scratch to its pool.
func (b backend) pending(r *dispatch.Request) (*serving, *scratch, error) {
	sv, err := b.s.present()
	if err != nil {
		return nil, nil, err
	}
	sc, spaces := scratches.Get().(*scratch), sv.Spaces()
	index := sc.index[:0]
	for i := range r.Items {
		switch it := &r.Items[i]; {
		case !it.Pending():
		case spaces.Have(it.Key):
			index = append(index, i)
		default:
			it.Finish(errNewSpace)
		}
	}
	sc.index = index
	return sv, sc, nil
}

func (b backend) Alloc(r *dispatch.Request) error {
	sv, sc, err := b.pending(r)
	if err != nil {
		return err
	}
	defer scratches.Put(sc)
	sc.asks = slices.Grow(sc.asks[:0], len(sc.index))
	asks := sc.asks[:len(sc.index)]
	defer clear(asks)
	for j, i := range sc.index {
		a, it := &asks[j], &r.Items[i]
		a.Key, a.N, a.ID = it.Key, it.N, it.ID
	}
	switch cold := sv.issuer.AllocReady(asks, nil); {
	case len(cold) == 0:
	case !r.CanWait():
		for _, j := range cold {
			asks[j].Fail(ErrWouldWait)
			sc.index[j] = -1
		}
	case r.Timeout < hurried && len(cold) < len(asks):
		sv.issuer.AllocCold(context.Background(), asks, cold, 0)
	default:
		sv.issuer.AllocCold(r.Context(), asks, cold, b.timeout(r))
	}
	for j, i := range sc.index {
		if i < 0 {
			continue
		}
		a, it := &asks[j], &r.Items[i]
		it.Finish(a.Err)
		if it.WindowSinceMs = a.Since; a.Err != nil {
			continue
		}
		it.Before, it.Value, it.Replayed = a.First-1, a.First-1+terms.Seq(a.N), a.Replayed
		if a.HoleTo != 0 {
			it.Gaps = []status.Gap{{From: a.HoleFrom, To: a.HoleTo}}
		}
	}
	return nil
}

func (b backend) Current(r *dispatch.Request) error {
	sv, sc, err := b.pending(r)
	if err != nil {
		return err
	}
	defer scratches.Put(sc)
	sc.reads = sc.reads[:0]
	for _, i := range sc.index {
		sc.reads = append(sc.reads, Read{Key: r.Items[i].Key})
	}
	if cold := sv.issuer.ReadReady(sc.reads); len(cold) > 0 && r.CanWait() {
		sv.issuer.ReadCold(r.Context(), sc.reads, cold, b.timeout(r))
	} else {
		for _, j := range cold {
			sc.index[j] = -1
		}
	}
	for j, i := range sc.index {
		if i >= 0 {
			r.Items[i].Value, r.Items[i].Presence = sc.reads[j].Value, sc.reads[j].Presence
			r.Items[i].Finish(sc.reads[j].Err)
		}
	}
	return nil
}

func (b backend) Advance(r *dispatch.Request) error {
	if !r.CanWait() {
		return nil
	}
	sv, sc, err := b.pending(r)
	if err != nil {
		return err
	}
	defer scratches.Put(sc)
	asks := make([]Advance, len(sc.index))
	for j, i := range sc.index {
		it := &r.Items[i]
		asks[j] = Advance{Key: it.Key, To: it.To, IfNone: it.IfNone, Issued: it.Issued}
	}
	sv.issuer.Advance(r.Context(), asks, b.timeout(r))
	for j, i := range sc.index {
		r.Items[i].Before, r.Items[i].Value, r.Items[i].Presence = asks[j].Before, asks[j].Now, asks[j].Presence
		r.Items[i].Finish(asks[j].Err)
	}
	return nil
}

// Gaps reads from the stores, so it serves every key of this node's Set.
func (b backend) Gaps(r *dispatch.Request) error {
	sv, err := b.s.present()
	if err != nil || !r.CanWait() {
		return err
	}
	// Decided without the stores, so that other Sets stay reachable while this one is down.
	for i := range r.Items {
		if route, err := sv.hub.Load().Lookup(r.Items[i].Key); err == nil && route.Set != sv.Set() {
			return status.Refusef(seqpb.Code_CODE_NOT_OWNER, "%v", storelink.ErrElsewhere)
		}
	}
	if fail := sv.Closed(); fail != nil {
		return fail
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
	gaps, err := status.ParseGapsOf(len(r.Items), found)
	for i := range gaps {
		if it := &r.Items[i]; it.Pending() {
			it.Gaps = gaps[i]
			it.Finish(nil)
		}
	}
	return err
}

func (b backend) Watch(r *dispatch.Request, intervalMs uint32, stream seqpb.Seq_WatchKeysServer) error {
	sv, err := b.s.present()
	if err != nil {
		return err
	}
	return sv.issuer.Watch(itemKeys(r), intervalMs, stream)
}

func (b backend) timeout(r *dispatch.Request) time.Duration { return min(r.Timeout, b.s.cfg.MaxWait) }

func itemKeys(r *dispatch.Request) []terms.Key {
	keys := make([]terms.Key, len(r.Items))
	for i := range keys {
		keys[i] = r.Items[i].Key
	}
	return keys
}
