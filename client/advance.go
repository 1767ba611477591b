package client

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/wire/frames"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Target asks for a key's counter to be advanced to at least To.
type Target struct {
	Key Key
	// To is the new counter value. The key's next number will be greater.
	To int64
	// IfNone advances the key only if it has never been used. The check and the advance are atomic.
	// The skipped numbers are not recorded as a gap.
	IfNone bool
	// Hash, if not zero, is used in place of the key's name, because backups store only the hashes
	// of names. Key then supplies only the space.
	Hash [16]byte
	// Issued means that another system has already issued the numbers up to To, so the cluster
	// records no gap for them. The key is created if it does not exist, even if To is 0. If IfNone
	// is also set, an existing key is never changed.
	Issued bool
	// Force overrides the limit that a space may have on jumps. It needs the operate role.
	Force bool
}

// Advanced is the result of advancing one Target.
type Advanced struct {
	Key Key
	// Before is the key's counter before the call, and Current is the counter after it. The counter
	// of an unused key is 0.
	Before, Current int64
	// Err is set in results of AdvanceMany only.
	Err error

	presence terms.Presence
}

// Existed reports whether the key existed before the call. It is valid only if Target.Issued was
// set.
func (a *Advanced) Existed() bool { return a.presence.Exists(terms.Seq(a.Before)) }

// Raised reports whether this call advanced the key. If a reply was lost and the client retried, it
// describes the last attempt, so it can be false although an earlier attempt advanced the key.
func (a *Advanced) Raised() bool { return a.Current > a.Before }

// Advance increases a key's counter to at least the given value. It never lowers a counter, so it
// is safe to retry. The skipped numbers are recorded as a gap.
func (c *Client) Advance(ctx context.Context, key Key, to int64) (Advanced, error) {
	out, err := c.AdvanceMany(ctx, []Target{{Key: key, To: to}})
	if err != nil {
		if partial, ok := errors.AsType[*PartialError](err); ok {
			err = partial.First
		}
		return Advanced{}, err
	}
	return out[0], nil
}

// AdvanceMany advances many counters, and is most efficient with thousands per call. See Advance,
// and see AllocMany for errors.
func (c *Client) AdvanceMany(ctx context.Context, targets []Target) (_ []Advanced, err error) {
	trace := c.trace(ctx, methodAdvance, len(targets), func() Key { return targets[0].Key })
	defer trace.end(&err)
	if err := c.enter(); err != nil {
		return nil, err
	}
	defer c.leave()
	out := make([]Advanced, len(targets))
	ops := make([]op, len(targets))
	table := c.routes.hub.Load()
	for i := range targets {
		id, space, err := targets[i].resolve(&c.routes.identity, table)
		if err != nil {
			return nil, err
		}
		ops[i].key, ops[i].id, ops[i].space = targets[i].Key, id, space
	}
	c.runUnbatched(ctx, trace, methodAdvance, ops, &unbatched{
		batchMax: advanceBatchMax,
		variant: func(o *op) [4]bool {
			t := &targets[o.index]
			return [4]bool{t.IfNone, t.Issued, t.Force, t.hashed()}
		},
		send: func(ctx context.Context, conn frames.Conn, batch []*op) error {
			return c.sendAdvance(ctx, conn, batch, targets, out)
		},
	}, func(i int, err error) { out[i].Key, out[i].Err = targets[i].Key, err })
	return out, partial(len(out), func(i int) error { return out[i].Err })
}

func (t *Target) hashed() bool { return t.Hash != [16]byte{} }

func (t *Target) resolve(cluster *identity, table *Table) (terms.Key, *terms.Space, error) {
	if t.To < 0 {
		return terms.Key{}, nil, invalid(t.Key, "a counter cannot be at %d: want 0 to %d", t.To, int64(math.MaxInt64))
	}
	if !t.hashed() {
		return cluster.resolve(table, &t.Key)
	}
	if sp := t.Key.findSpace(table); sp != nil && sp.Kind == terms.KindName {
		return sp.KeyOfHash(t.Hash), sp, nil
	}
	return terms.Key{}, nil, invalid(t.Key, "the cluster has no space of names %q, only %s", t.Key.space, spaceNames(table))
}

const advanceBatchMax = 4096

func (c *Client) sendAdvance(ctx context.Context, conn frames.Conn, batch []*op, targets []Target, out []Advanced) error {
	first := batch[0]
	flags, origin := &targets[first.index], terms.OriginOf(ctx)
	req := &seqpb.AdvanceRequest{
		Space: first.space.Name, To: make([]uint64, len(batch)),
		IfNone: flags.IfNone, Issued: flags.Issued, Force: flags.Force, Forwarded: origin.Forwarded,
	}
	if job := origin.Job; job.ID != "" {
		req.Job = &seqpb.AdvanceJob{Kind: job.Kind, Id: job.ID, Summary: job.Summary}
	}
	if at, ok := ctx.Deadline(); ok {
		req.TimeoutMs = timeoutMillis(min(time.Until(at), c.opts.defaultTimeout))
	}
	req.MapVersion, req.SetVersion = c.routes.versions(first.set)
	for i, k := range batch {
		t := &targets[k.index]
		req.To[i] = uint64(t.To)
		if t.hashed() {
			req.Hashes = append(req.Hashes, t.Hash[:])
		} else {
			k.key.appendTo(k.id, k.space, &req.Uids, &req.Names)
		}
	}
	rep, err := conn.Advance(ctx, req)
	if err != nil {
		return err
	}
	if len(rep.Current) != len(batch) || len(rep.Before) != len(batch) {
		return fmt.Errorf("%w: %d keys answered of %d", errMalformed, len(rep.Current), len(batch))
	}
	c.routes.learn(rep.Routes, first.set, rep.MapVersion, rep.SetVersion)
	for _, f := range rep.Failures {
		if f.Index < uint32(len(batch)) {
			batch[f.Index].reply = reply{code: f.Code, cause: &status.Failure{Code: f.Code, Message: f.Message}}
		}
	}
	for i, k := range batch {
		if k.reply.tookMs = rep.TookMs; k.succeeded() {
			out[k.index].Before, out[k.index].Current = int64(rep.Before[i]), int64(rep.Current[i])
			out[k.index].presence = terms.PresenceAt(rep.Presence, i)
		}
	}
	return nil
}
