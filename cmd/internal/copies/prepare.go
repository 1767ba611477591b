package copies

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"

	"github.com/seqsvr/seqsvr/internal/growth"
)

// Prepare returns a plan whose copies are all verified. It keeps downloads in the scratch directory
// until the survey is closed.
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

// isRead reports whether a copy is read in full. That costs little for a local one, even if it is not
// loaded.
func (p *Plan) isRead(c *Copy) bool { return !c.remote() || slices.Contains(p.Load, c) }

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

// compareCounters corrects the plan where counters show more than heads. A copy that seems continued is
// ahead after a rollback that left no other trace. A copy from before a restore is usually behind, and its
// age must then not enlarge the margin.
func (p *Plan) compareCounters(ctx context.Context) error {
	if p.request.Recover != "" { // Its merge compares the counters.
		p.Load = filter(p.Visible, p.isRead)
		return nil
	}
	kept := filter(p.Load, p.required)
	for _, c := range slices.Concat(p.Load, filter(p.Visible, func(c *Copy) bool { return !c.remote() && !slices.Contains(p.Load, c) })) {
		if p.required(c) {
			continue
		}
		rest := p.needed(c.Ranges())
		for _, other := range kept {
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

// compare reports whether a counter in the other copy's ranges could end below c, if c were left out.
// skipped is true if c has counters of the cluster for which the other copy has no space.
func (p *Plan) compare(ctx context.Context, c, other *Copy) (ahead, skipped bool, err error) {
	merged, err := Merge(ctx, io.Discard, []*Copy{other, c})
	if err != nil {
		return false, false, err
	}
	share := merged.Shares[1]
	return share.Leads || share.Excess > cmp.Or(p.request.Margin, growth.BaseMargin), share.Skipped && p.Owns(c), nil
}
