package client

import (
	"context"
	"fmt"
	"time"

	"github.com/seqsvr/seqsvr/internal/status"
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
	Err  error
}

// GapsMany is like Gaps for many keys. It reports errors as AllocMany does.
func (c *Client) GapsMany(ctx context.Context, keys []Key) ([]KeyGaps, error) {
	if err := c.enter(); err != nil {
		return nil, asReadError(err)
	}
	defer c.leave()
	out := make([]KeyGaps, len(keys))
	todo := make([]retryKey, len(keys))
	table := c.routes.hub.Load()
	for i, key := range keys {
		id, space, err := key.resolve(table)
		if err != nil {
			return nil, asReadError(err)
		}
		todo[i] = retryKey{index: i, key: key, id: id, space: space}
	}
	c.retry(ctx, retrier{anyNode: true, batchMax: c.opts.maxBatch, send: func(ctx context.Context, conn Conn, batch []*retryKey) error {
		return sendGaps(ctx, conn, batch, out)
	}}, todo)
	failed := 0
	for i, k := range todo {
		out[i].Key = k.key
		if k.cause != nil {
			out[i].Err = &Error{Kind: kindOfRead(k.code), Key: k.key, Owner: k.addr, Err: k.cause, reads: true}
			failed++
		}
	}
	return out, partial(failed, len(out), func(i int) error { return out[i].Err })
}

// gapsTimeout limits the wait for one node's reply, so that the client can retry if the key has
// changed owner.
const gapsTimeout = time.Second

func sendGaps(ctx context.Context, conn Conn, batch []*retryKey, out []KeyGaps) error {
	req := &seqpb.GapsRequest{Space: batch[0].space.Name}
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

// Mark records how far a consumer has read a key's sequence. Last is the last number it has seen,
// or 0 for none.
type Mark struct {
	Key  Key
	Last int64
}

// Difference compares the last number that a consumer has seen with the key's current counter.
type Difference struct {
	Mark
	// Current is the last number issued for the key.
	Current int64
	// Missing is how many numbers the consumer has not seen: Current minus Last.
	Missing int64
	// InHoles counts the unseen numbers that lie in gaps (see Client.Gaps). Some of them may have
	// been issued. It is -1 if the client could not read the gaps.
	InHoles int64
	// Ahead is how far Last exceeds the key's counter. A value above 0 means that the consumer has
	// confused two keys or two clusters. Missing is then 0.
	Ahead int64
	// Err is why the key could not be read.
	Err error

	unused bool
}

// Unused reports whether the key's counter is above 0 only because of a restore, which advances
// even keys that are not in the backup. Such a key may still have been used after the backup was
// made, so Missing counts its numbers.
func (d Difference) Unused() bool { return d.unused }

// Unread returns how many unseen numbers were certainly issued, which excludes those in gaps. ok is
// false if the key or its gaps could not be read. A gap can contain all of a key's messages, so use
// Missing, and never this count, to decide whether to read.
func (d Difference) Unread() (n int64, ok bool) {
	if d.Err != nil || d.InHoles < 0 {
		return 0, false
	}
	return d.Missing - d.InHoles, true
}

// Exact reports whether Difference.Unread is exact. Otherwise it is a lower bound, because it
// leaves out gaps, which may contain issued numbers. Both count issued numbers, not messages: a
// number for which no message was stored counts too.
func (d Difference) Exact() bool { return d.Err == nil && d.InHoles == 0 }

// Diff takes the last number that a consumer has seen for each key, and reports how many numbers it
// has missed. It reports errors as CurrentMany does.
func (c *Client) Diff(ctx context.Context, marks []Mark) ([]Difference, error) {
	keys := make([]Key, len(marks))
	for i, m := range marks {
		if m.Last < 0 {
			return nil, asReadError(invalid(m.Key, "invalid position %d: want the last number that the reader has, 0 for none", m.Last))
		}
		keys[i] = m.Key
	}
	readings, err := c.CurrentMany(ctx, keys)
	if readings == nil {
		return nil, err
	}
	out := make([]Difference, len(marks))
	for i, r := range readings {
		d := &out[i]
		d.Mark, d.Current, d.Err = marks[i], r.Current, r.Err
		if r.Err == nil {
			d.Missing, d.Ahead = max(0, d.Current-d.Last), max(0, d.Last-d.Current)
			d.unused = d.Current > 0 && !r.Exists()
		}
	}
	c.countInGaps(ctx, out)
	return out, err
}

// countInGaps counts how many of the unseen numbers lie in gaps. It gives up after gapsTimeout,
// because the rest of the result is useful without that count.
func (c *Client) countInGaps(ctx context.Context, ds []Difference) {
	var keys []Key
	var behind []*Difference
	for i := range ds {
		if d := &ds[i]; d.unused {
			d.InHoles = d.Missing
		} else if d.Missing > 0 {
			d.InHoles = -1
			keys, behind = append(keys, d.Key), append(behind, d)
		}
	}
	if len(keys) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, gapsTimeout)
	defer cancel()
	found, _ := c.GapsMany(ctx, keys)
	for i, g := range found {
		if g.Err == nil {
			behind[i].InHoles = behind[i].within(g.Gaps)
		}
	}
}

func (d *Difference) within(holes []Gap) (n int64) {
	for _, g := range holes {
		n += max(0, min(g.To, d.Current)-max(g.From, d.Last+1)+1)
	}
	return n
}
