package client

import (
	"context"
	"fmt"
	"time"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Gaps lists the recorded gaps of a key in ascending order. A reader that was offline can use them
// to explain missing numbers. Very old gaps may be merged.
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

// GapsMany lists the gaps of many keys; see Gaps, and AllocMany for errors.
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
		if out[i].Key = k.key; k.cause != nil {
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

// Mark is a reader's position in a key: the reader has every number up to Last, or none if Last is
// 0.
type Mark struct {
	Key  Key
	Last int64
}

// Difference describes how far a reader's Mark is behind the key's counter.
type Difference struct {
	Mark
	// Current is the last number issued for the key.
	Current int64
	// Missing is Current-Last: how many numbers came after Last.
	Missing int64
	// InHoles is how many of the Missing numbers lie in gaps (see Gaps). Most of them were never
	// issued, but some may have been. It is -1 if the gaps could not be read from the stores.
	InHoles int64
	// Ahead is Last-Current if the reader claims a number that was never issued, which means that
	// it has confused two keys or two clusters. Missing is then 0.
	Ahead int64
	// Err is why the key could not be read.
	Err error

	unused bool
}

// Unused reports whether Current is above 0 only because a restore added its margin to a key that
// the backup did not contain. Missing still counts those numbers, because the key may have been
// used after the backup.
func (d Difference) Unused() bool { return d.unused }

// Unread is how many of the missing numbers are known to have been issued: those outside
// gaps. ok is false if the key or its gaps could not be read.
func (d Difference) Unread() (n int64, ok bool) {
	if d.Err != nil || d.InHoles < 0 {
		return 0, false
	}
	return d.Missing - d.InHoles, true
}

// Exact reports that Unread is the true count. Otherwise it is a lower bound, because some
// of the missing numbers lie in gaps, and may or may not have been issued.
func (d Difference) Exact() bool { return d.Err == nil && d.InHoles == 0 }

// Diff reports, for each mark, how many numbers its reader has missed. It reads the keys, and
// returns errors, as CurrentMany does.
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

// countInGaps sets InHoles. It waits at most gapsTimeout for the stores, because the other fields
// of a Difference are valid without the gaps.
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
	found, _ := c.GapsMany(ctx, keys) // InHoles stays at -1 for a key whose gaps cannot be read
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
