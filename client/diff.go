package client

import "context"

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

// Unread returns how many issued numbers the consumer has not seen. A number for which no message was stored counts
// too. ok is false if the key or its gaps could not be read, or if some of the unseen numbers lie in a gap, which may
// or may not contain issued numbers. Count the stored messages then.
func (d Difference) Unread() (n int64, ok bool) {
	if !d.Exact() {
		return 0, false
	}
	return d.Missing, true
}

// Exact reports whether all of the Missing numbers were issued, so that Unread has a count.
func (d Difference) Exact() bool { return d.Err == nil && d.InHoles == 0 }

// Diff takes the last number that a consumer has seen for each key, and reports how many numbers it
// has missed. Concurrent calls share requests. It reports errors as CurrentMany does.
func (c *Client) Diff(ctx context.Context, marks []Mark) (_ []Difference, err error) {
	trace := c.trace(ctx, methodDiff, len(marks), func() Key { return marks[0].Key })
	defer trace.end(&err)
	reqs := make([]Request, len(marks))
	for i, m := range marks {
		if m.Last < 0 {
			return nil, asReadError(invalid(m.Key, "invalid position %d: want the last number that the reader has, 0 for none", m.Last))
		}
		reqs[i] = Request{Key: m.Key, N: 1}
	}
	out := make([]Difference, len(marks))
	err = c.many(ctx, trace, methodDiff, reqs, marks, func(o *op, err error) {
		out[o.index] = Difference{Mark: marks[o.index], Err: err}
		if err == nil {
			out[o.index].read(&o.reply)
		}
	})
	if err != nil {
		return nil, asReadError(err)
	}
	c.countRemainingGaps(ctx, out)
	return out, partial(len(out), func(i int) error { return out[i].Err })
}

func (d *Difference) read(r *reply) {
	d.Current = int64(r.value)
	d.Missing, d.Ahead = max(0, d.Current-d.Last), max(0, d.Last-d.Current)
	d.unused = d.Current > 0 && !r.presence.Exists(r.value)
	switch {
	case d.unused || d.Missing == 0:
		d.InHoles = d.Missing
	case r.inGaps < 0 || r.inGaps > d.Missing:
		d.InHoles = -1
	default:
		d.InHoles = r.inGaps
	}
}

// countRemainingGaps asks for the gaps that did not come with the values, as during an election. It gives up
// after gapsTimeout, because the rest of the result is useful without them.
func (c *Client) countRemainingGaps(ctx context.Context, ds []Difference) {
	var keys []Key
	var uncounted []*Difference
	for i := range ds {
		if d := &ds[i]; d.InHoles < 0 {
			keys, uncounted = append(keys, d.Key), append(uncounted, d)
		}
	}
	if len(keys) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, gapsTimeout)
	defer cancel()
	found, _ := c.gapsMany(ctx, nil, keys)
	for i, g := range found {
		if g.Err == nil {
			uncounted[i].InHoles = uncounted[i].within(g.Gaps)
		}
	}
}

func (d *Difference) within(gaps []Gap) (n int64) {
	for _, g := range gaps {
		n += max(0, min(g.To, d.Current)-max(g.From, d.Last+1)+1)
	}
	return n
}
