package client

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Target asks for a counter to be at To or beyond.
type Target struct {
	Key Key
	// To counts as the last number issued.
	To int64
	// IfNone: only if the key has no number yet. That is decided together with the raise.
	// The seeded numbers are not a gap.
	IfNone bool
	// Hash stands for the name of a Key in a space of names, as backups have it; then
	// only the space of Key counts. Zero for none.
	Hash [16]byte
	// Issued says that another system issued the numbers up to To, so they are not a gap. It
	// creates a missing key, also at 0. With IfNone, a key that exists at 0 is left alone too.
	Issued bool
}

// Advanced is what came of a Target.
type Advanced struct {
	Key Key
	// Before is what the key was at, and Current what it is at now; 0 for no number.
	// They are equal if the key was not raised.
	Before, Current int64
	// Err is set in results of AdvanceMany only.
	Err error

	presence terms.Presence
}

// Existed reports whether the key existed before a Target with Issued.
func (a *Advanced) Existed() bool { return a.presence.Exists(terms.Seq(a.Before)) }

// Raised tells whether this call has raised the key.
func (a *Advanced) Raised() bool { return a.Current > a.Before }

// Advance raises the counter of a key, so that its next number is above to. It never
// lowers one, so that it can be repeated. The numbers in between are a declared hole.
func (c *Client) Advance(ctx context.Context, key Key, to int64) (Advanced, error) {
	out, err := c.AdvanceMany(ctx, []Target{{Key: key, To: to}})
	if err != nil {
		var partial *PartialError
		if errors.As(err, &partial) {
			err = partial.First
		}
		return Advanced{}, err
	}
	return out[0], nil
}

// AdvanceMany raises many counters; see Advance, and AllocMany for errors. Thousands at
// a time are best.
func (c *Client) AdvanceMany(ctx context.Context, targets []Target) ([]Advanced, error) {
	if err := c.enter(); err != nil {
		return nil, err
	}
	defer c.leave()
	out := make([]Advanced, len(targets))
	keys := make([]retryKey, len(targets))
	table := c.routes.hub.Load()
	for i := range targets {
		t := &targets[i]
		id, space, err := t.resolve(table)
		if err != nil {
			return nil, err
		}
		keys[i] = retryKey{index: i, key: t.Key, id: id, space: space, variant: [3]bool{t.IfNone, t.Issued, t.hashed()}}
	}
	c.retry(ctx, retrier{batchMax: raiseBatch, send: func(ctx context.Context, conn Conn, batch []*retryKey) error {
		return c.sendAdvance(ctx, conn, batch, targets, out)
	}}, keys)
	failed := 0
	for i, k := range keys {
		if out[i].Key = k.key; k.cause != nil {
			out[i].Err = &Error{Kind: Kind(k.code), Key: k.key, Owner: k.addr, Err: k.cause}
			failed++
		}
	}
	return out, partial(failed, len(out), func(i int) error { return out[i].Err })
}

func (t *Target) hashed() bool { return t.Hash != [16]byte{} }

func (t *Target) resolve(table *Table) (terms.Key, *terms.Space, error) {
	if t.To < 0 {
		return terms.Key{}, nil, invalid(t.Key, "a counter cannot be at %d: want 0 to %d", t.To, int64(math.MaxInt64))
	}
	if !t.hashed() {
		return t.Key.resolve(table)
	}
	for i := range table.Spaces {
		if sp := &table.Spaces[i]; sp.Name == t.Key.space && sp.Kind == terms.KindName {
			return sp.KeyOfHash(t.Hash), sp, nil
		}
	}
	return terms.Key{}, nil, invalid(t.Key, "the cluster has no space of names %q, only %s", t.Key.space, spaceNames(table))
}

// raiseBatch is the most keys of one request.
const raiseBatch = 4096

// raisingConn is a Conn that can raise counters.
type raisingConn interface {
	Advance(context.Context, *seqpb.AdvanceRequest) (*seqpb.AdvanceReply, error)
}

// sendAdvance makes one request for a batch of the targets, and stores its results in out.
func (c *Client) sendAdvance(ctx context.Context, conn Conn, batch []*retryKey, targets []Target, out []Advanced) error {
	raising, ok := conn.(raisingConn)
	if !ok {
		return status.Refusef(seqpb.Code_CODE_INVALID_ARGUMENT, "this transport cannot advance counters")
	}
	first := batch[0]
	req := &seqpb.AdvanceRequest{Space: first.space.Name, IfNone: targets[first.index].IfNone, Issued: targets[first.index].Issued, To: make([]uint64, len(batch))}
	if at, ok := ctx.Deadline(); ok {
		req.TimeoutMs = timeoutMillis(min(time.Until(at), c.opts.budget))
	}
	req.MapVersion, req.SetVersion = c.routes.versions(first.set)
	for i, k := range batch {
		t := &targets[k.index]
		if req.To[i] = uint64(t.To); t.hashed() {
			req.Hashes = append(req.Hashes, t.Hash[:])
		} else {
			k.key.ask(k.id, k.space, &req.Uids, &req.Names)
		}
	}
	rep, err := raising.Advance(ctx, req)
	if err != nil {
		return err
	}
	if len(rep.Current) != len(batch) || len(rep.Before) != len(batch) {
		return fmt.Errorf("%w: %d keys answered of %d", errMalformed, len(rep.Current), len(batch))
	}
	c.routes.learn(rep.Routes, first.set, rep.MapVersion, rep.SetVersion)
	for _, f := range rep.Failures {
		if f.Index < uint32(len(batch)) {
			batch[f.Index].fail(&status.Failure{Code: f.Code, Message: f.Message})
		}
	}
	for i, k := range batch {
		if k.cause == nil {
			out[k.index].Before, out[k.index].Current = int64(rep.Before[i]), int64(rep.Current[i])
			out[k.index].presence = terms.PresenceAt(rep.Presence, i)
		}
	}
	return nil
}
