// Package remote forwards the pipeline's requests to the owners of their keys, through the SDK.
package remote

import (
	"context"

	"github.com/seqsvr/seqsvr/allocsvr/dispatch"
	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// SDK is a function that returns an SDK client. Its methods use that client to forward requests to
// other nodes, and so implement dispatch.Remote.
type SDK func(context.Context) (*client.Client, error)

// client returns the SDK client. It wraps a dial failure in status.NotSent, which tells the caller
// that no number was allocated.
func (dial SDK) client(ctx context.Context) (*client.Client, error) {
	c, err := dial(ctx)
	if err != nil && status.CodeOf(err) == seqpb.Code_CODE_UNKNOWN_RESULT {
		err = &status.NotSent{Err: err}
	}
	return c, err
}

// forward sends all items in one batch call through the SDK.
func forward[Q, R any](ctx context.Context, dial SDK, items []*dispatch.Item,
	call func(*client.Client, context.Context, []Q) ([]R, error), request func(*dispatch.Item) Q, result func(*dispatch.Item, *R),
) error {
	c, err := dial.client(ctx)
	if err != nil {
		return err
	}
	requests := make([]Q, len(items))
	for i, it := range items {
		if err := checkSpace(c, it); err != nil {
			return err
		}
		requests[i] = request(it)
	}
	results, err := call(c, ctx, requests)
	if len(results) != len(items) {
		return err
	}
	for i, it := range items {
		result(it, &results[i])
	}
	return nil
}

// checkSpace returns a retryable error if the client has not heard of an item's space. The client's routes
// can lag the node's, and it would refuse the item as invalid.
func checkSpace(c *client.Client, it *dispatch.Item) error {
	if _, known := c.Routes().Space(it.Space.Name); !known {
		return status.Refusef(seqpb.Code_CODE_NOT_READY, "this node has no routes for space %q yet", it.Space.Name)
	}
	return nil
}

func keyOf(it *dispatch.Item) client.Key {
	if it.Space.Kind == terms.KindUID && it.Space.Name == client.DefaultSpace {
		return client.UID(it.Key.UID())
	}
	return client.In(it.Space.Name, it.Text())
}

// Spaces returns the cluster's spaces from the SDK client's route table.
func (dial SDK) Spaces(ctx context.Context) ([]terms.Space, error) {
	c, err := dial.client(ctx)
	if err != nil {
		return nil, err
	}
	return c.Routes().Spaces, nil
}

func (dial SDK) Alloc(ctx context.Context, items []*dispatch.Item) error {
	return forward(ctx, dial, items, (*client.Client).AllocMany, func(it *dispatch.Item) client.Request {
		q := client.Request{Key: keyOf(it), N: int64(it.N)}
		if it.ID != nil {
			q.RequestID = *it.ID
		}
		return q
	}, func(it *dispatch.Item, r *client.Result) {
		it.Before, it.Value, it.Replayed, it.Err = terms.Seq(r.Prev), terms.Seq(r.Last()), r.Replayed, r.Err
		if gap := r.Discontinuity; gap != nil {
			it.Gaps = []status.Gap{{From: terms.Seq(gap.From), To: terms.Seq(gap.To)}}
		}
		if !r.WindowSince.IsZero() {
			it.WindowSinceMs = uint64(r.WindowSince.UnixMilli())
		}
	})
}

func (dial SDK) Current(ctx context.Context, items []*dispatch.Item) error {
	if len(items) > 0 && items[0].Diff {
		return dial.diff(ctx, items)
	}
	return forward(ctx, dial, items, (*client.Client).CurrentMany, keyOf, func(it *dispatch.Item, r *client.Reading) {
		it.Value, it.Err = terms.Seq(r.Current), r.Err
		it.Presence = terms.PresenceOf(r.Exists(), it.Value)
	})
}

func (dial SDK) diff(ctx context.Context, items []*dispatch.Item) error {
	return forward(ctx, dial, items, (*client.Client).Diff, func(it *dispatch.Item) client.Mark {
		return client.Mark{Key: keyOf(it), Last: int64(it.Last)}
	}, func(it *dispatch.Item, d *client.Difference) {
		it.Value, it.InGaps, it.Err = terms.Seq(d.Current), d.InHoles, d.Err
		it.Presence = terms.PresenceOf(d.Current > 0 && !d.Unused(), it.Value)
	})
}

func (dial SDK) Advance(ctx context.Context, items []*dispatch.Item) error {
	ctx = terms.WithOrigin(ctx, terms.Origin{Forwarded: true})
	return forward(ctx, dial, items, (*client.Client).AdvanceMany, func(it *dispatch.Item) client.Target {
		t := client.Target{Key: keyOf(it), To: int64(it.To), IfNone: it.IfNone, Issued: it.Issued, Force: it.Force}
		if it.Hashed() {
			t.Hash = it.Key.Hash()
		}
		return t
	}, func(it *dispatch.Item, r *client.Advanced) {
		it.Before, it.Value, it.Err = terms.Seq(r.Before), terms.Seq(r.Current), r.Err
		it.Presence = terms.PresenceOf(r.Existed(), it.Before)
	})
}

func (dial SDK) Gaps(ctx context.Context, items []*dispatch.Item) error {
	return forward(ctx, dial, items, (*client.Client).GapsMany, keyOf, func(it *dispatch.Item, r *client.KeyGaps) {
		it.Gaps, it.MaxSeq, it.Err = make([]status.Gap, len(r.Gaps)), r.MaxSeq, r.Err
		for i, g := range r.Gaps {
			it.Gaps[i] = status.Gap{From: terms.Seq(g.From), To: terms.Seq(g.To), Cause: g.Cause}
		}
	})
}

func (dial SDK) Watch(ctx context.Context, items []dispatch.Item, report func(*seqpb.KeyValues)) error {
	c, err := dial.client(ctx)
	if err != nil {
		return err
	}
	var keys []client.Key
	positions := make(map[client.Key][]uint32, len(items))
	for i := range items {
		if err := checkSpace(c, &items[i]); err != nil {
			return err
		}
		key := keyOf(&items[i])
		if positions[key] == nil {
			keys = append(keys, key)
		}
		positions[key] = append(positions[key], uint32(i))
	}
	return c.WatchKeys(ctx, keys, func(n client.KeyNews) {
		m := &seqpb.KeyValues{}
		for _, r := range n.Readings {
			for _, i := range positions[r.Key] {
				m.Index, m.Current = append(m.Index, i), append(m.Current, uint64(r.Current))
			}
		}
		for _, f := range n.Unwatched {
			for _, i := range positions[f.Key] {
				m.Failures = append(m.Failures, dispatch.ForwardedFailure(f.Err).At(int(i)))
			}
		}
		if n.Missed {
			m.Missed = 1
		}
		report(m)
	})
}
