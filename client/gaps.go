package client

import (
	"context"
	"fmt"
	"time"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/wire/frames"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Gaps lists the recorded gaps of a key in ascending order. A reader that was offline can use them
// to explain missing numbers, but not to skip any: a gap can contain messages. Very old gaps may
// be merged.
func (c *Client) Gaps(ctx context.Context, key Key) ([]Gap, error) {
	out, err := c.GapsMany(ctx, []Key{key})
	if out == nil {
		return nil, err
	}
	return out[0].Gaps, out[0].Err
}

// KeyGaps has the gaps of one key, or the reason why they could not be read.
type KeyGaps struct {
	Key  Key
	Gaps []Gap
	// MaxSeq is the key's bound: the highest number that the stores have reserved or issued. If the key's
	// owner is lost, its next gap ends there.
	MaxSeq int64
	Err    error
}

// GapsMany is like Gaps for many keys. It reports errors as AllocMany does.
func (c *Client) GapsMany(ctx context.Context, keys []Key) (_ []KeyGaps, err error) {
	trace := c.trace(ctx, methodGaps, len(keys), func() Key { return keys[0] })
	defer trace.end(&err)
	return c.gapsMany(ctx, trace, keys)
}

func (c *Client) gapsMany(ctx context.Context, trace *callTrace, keys []Key) ([]KeyGaps, error) {
	if err := c.enter(); err != nil {
		return nil, asReadError(err)
	}
	defer c.leave()
	out := make([]KeyGaps, len(keys))
	ops := make([]op, len(keys))
	table := c.routes.hub.Load()
	for i, key := range keys {
		id, space, err := c.routes.identity.resolve(table, &key)
		if err != nil {
			return nil, asReadError(err)
		}
		ops[i].key, ops[i].id, ops[i].space = key, id, space
	}
	c.runUnbatched(ctx, trace, methodGaps, ops, &unbatched{
		batchMax: c.opts.maxBatch,
		variant:  func(*op) (none [4]bool) { return none },
		send: func(ctx context.Context, conn frames.Conn, batch []*op) error {
			return sendGaps(ctx, conn, table.Map.Version, batch, out)
		},
	}, func(i int, err error) { out[i].Key, out[i].Err = keys[i], err })
	return out, partial(len(out), func(i int) error { return out[i].Err })
}

// gapsTimeout limits the wait for one node's reply, so that the client can retry if the key has
// changed owner.
const gapsTimeout = time.Second

func sendGaps(ctx context.Context, conn frames.Conn, mapVersion uint64, batch []*op, out []KeyGaps) error {
	req := &seqpb.GapsRequest{Space: batch[0].space.Name, MapVersion: mapVersion}
	for _, k := range batch {
		k.key.appendTo(k.id, k.space, &req.Uids, &req.Names)
	}
	ctx, cancel := context.WithTimeout(ctx, gapsTimeout)
	defer cancel()
	rep, err := conn.Gaps(ctx, req)
	if err != nil {
		return err
	}
	parsed, err := status.ParseGapsOf(len(batch), rep.Gaps)
	if err != nil {
		return fmt.Errorf("%w: %v", errMalformed, err)
	}
	for i, k := range batch {
		k.reply.tookMs, out[k.index] = rep.TookMs, KeyGaps{} // The result of an earlier attempt may have been refused.
		if i < len(rep.MaxSeq) {
			out[k.index].MaxSeq = rep.MaxSeq[i]
		}
		for _, g := range parsed[i] {
			out[k.index].Gaps = append(out[k.index].Gaps, Gap{From: int64(g.From), To: int64(g.To), Cause: g.Cause})
		}
	}
	return nil
}

// anyOf returns the address of any AllocSvr of a Set, or "" if none is known. In a single-Set
// cluster, any server qualifies.
func (r *routes) anyOf(set string) string {
	t := r.hub.Load()
	if len(t.Sets) == 1 {
		return r.candidates("")[0]
	}
	if s := t.Set(set); s != nil && len(s.Nodes) > 0 {
		return r.candidates(set)[0]
	}
	return ""
}
