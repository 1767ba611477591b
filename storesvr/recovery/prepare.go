package recovery

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"

	"github.com/seqsvr/seqsvr/storesvr/state/growth"
)

// Prepare returns a plan whose copies have all been read in full and verified. It keeps downloads in the scratch
// directory until the survey is closed.
//
// Decide plans from the heads of the copies, which hold only metadata, so a copy that it chooses may prove to be
// damaged. Prepare then marks that copy as unreadable, and decides again.
//
// Decide may also refuse to make a plan, with an error that advises the operator what to do. If that advice relies on
// certain copies, Prepare verifies them before it returns the error, and decides again if any is damaged.
func Prepare(ctx context.Context, s *Survey, q Request, scratch string) (*Plan, error) {
	for ctx.Err() == nil {
		p, err := Decide(s.Copies, q)
		var advice *adviceError
		switch {
		case errors.As(err, &advice):
			if s.verifyAll(ctx, advice.reliesOn, "") {
				return nil, err
			}
		case err != nil:
			return nil, err
		case s.verifyAll(ctx, filter(p.Visible, p.isRead), scratch):
			if err := p.compareCounters(ctx); err != nil {
				return nil, err
			}
			return p, p.matchSpaces()
		}
	}
	return nil, ctx.Err()
}

// isRead reports whether Prepare reads a copy in full. A copy in a bucket is read only if the plan loads it. A local
// copy is always read, because reading it costs little.
func (p *Plan) isRead(c *Copy) bool { return !c.remote() || slices.Contains(p.Load, c) }

// verifyAll reads each of the copies that has not been verified yet, and records any failure in the copy's Err. It
// reports whether all of them are intact.
func (s *Survey) verifyAll(ctx context.Context, all []*Copy, scratch string) (intact bool) {
	intact = true
	for _, c := range all {
		if c.Checksum == "" {
			if c.Err = ctx.Err(); c.Err == nil {
				c.Err = c.verify(ctx, s.Notes, scratch)
			}
			intact = intact && c.Err == nil
		}
	}
	return intact
}

// Close removes the downloads.
func (s *Survey) Close() {
	for _, c := range s.Copies {
		discard(c.download)
		c.download = nil
	}
}

// compareCounters corrects the list of copies to load, which Decide has chosen from their metadata alone. The
// counters can contradict the metadata in two ways:
//   - Decide leaves out a copy if a later copy seems to continue its history. But if the stores were rolled back
//     without leaving a trace in the metadata, the earlier copy has higher counters, and must be loaded.
//   - Decide loads a copy from before a restore, because no later copy continues its history. Its counters are
//     usually lower than those of the later copies. It is then left out, so that its age does not enlarge the margin.
func (p *Plan) compareCounters(ctx context.Context) error {
	if p.request.Recover != "" {
		// A recovery compares the counters when it merges the copies, so it gets every copy that was read.
		p.Load = filter(p.Visible, p.isRead)
		return nil
	}
	kept := filter(p.Load, p.required)
	for _, c := range slices.Concat(p.Load, filter(p.Visible, func(c *Copy) bool { return !c.remote() && !slices.Contains(p.Load, c) })) {
		if p.required(c) {
			continue
		}
		// rest starts as the ranges of c, and loses each range for which a kept copy can replace c. If any range
		// remains, c is kept too.
		rest := p.needed(c.Ranges())
		for _, other := range kept {
			// The other copy may not account for all numbers issued in its ranges, for example because its Set was
			// closed. It can then replace c only if c is from the same cluster, and has the same shortcoming.
			if !p.covers(other) && (other.ID() != c.ID() || p.covers(c)) || !rest.Overlaps(other.Ranges()) {
				continue
			}
			if ahead, skipped, err := p.compare(ctx, c, other); err != nil {
				return err
			} else if !ahead && !skipped {
				rest = rest.without(other.Ranges())
			}
		}
		if len(rest) > 0 {
			kept = append(kept, c)
		}
	}
	p.Load = newestFirst(kept)
	return nil
}

// compare finds out what would be lost if the plan loaded the other copy instead of c. ahead is true if a counter in
// the other copy's ranges could then end below its value in c. skipped is true if c belongs to the cluster that is
// restored, and has counters in a space that the other copy lacks.
func (p *Plan) compare(ctx context.Context, c, other *Copy) (ahead, skipped bool, err error) {
	merged, err := Merge(ctx, io.Discard, []*Copy{other, c})
	if err != nil {
		return false, false, err
	}
	share := merged.Shares[1]
	return share.Leads || share.Excess > cmp.Or(p.request.Margin, growth.BaseMargin), share.Skipped && p.Owns(c), nil
}
