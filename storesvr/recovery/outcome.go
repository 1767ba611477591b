package recovery

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/state/growth"
)

// Outcome is what a plan makes of its copies.
type Outcome struct {
	*Merged
	// Used has the base, and the copies whose counters or age count.
	Used []*Copy
	// Assumed is the margin that the recovery adds, and Data names the moment since which it covers all growth.
	Assumed RateAssumption
	Data    string
	// PeakRate is that of the busiest key until then.
	PeakRate uint64
}

// Merge writes a snapshot with each key's maximum over the plan's copies, and chooses the margin.
func (p *Plan) Merge(ctx context.Context, w io.Writer, tables ...*Table) (*Outcome, error) {
	all, settings := p.forMerge(), p.Settings().Clone()
	settings.Untouched = max(settings.Untouched, p.floor)
	merged, err := Merge(ctx, w, &settings, all, tables...)
	if err != nil {
		return nil, fmt.Errorf("merge the copies: %w: nothing was changed", err)
	}
	o := &Outcome{Merged: merged, Data: "the bootstrap"}
	for i, c := range all {
		if !c.isEmpty() && (i == 0 || merged.Shares[i].Leads || slices.Contains(p.Sources, c)) {
			o.Used = append(o.Used, c)
		}
	}
	since, peak := dataAge(all, p.Sources, merged)
	age, err := AgeOf(since, time.Now())
	if since.IsZero() {
		since, age = p.Base.AsOf(), 0
		err = fmt.Errorf("the age of the data is unknown, because the Set was closed or its log is empty: "+
			"pass a newer --backup, or a --margin of at least %d that covers the growth of every key", growth.BaseMargin)
	}
	if err != nil && p.request.Margin == 0 {
		return nil, err
	}
	if !since.IsZero() {
		o.Data = "the data of " + since.Format(time.RFC3339)
	}
	o.Assumed, o.PeakRate = MarginEstimate(peak, age).Override(MarginFlag(p.request.Margin)), peak
	return o, nil
}

// Margin returns the amount that the recovery adds to every counter.
func (o *Outcome) Margin() terms.Seq { return terms.Seq(o.Assumed.Margin) }

// dataAge returns the time since which a counter may have grown unseen, and the peak rate until then.
// That is the time of the most current copy, or of an earlier one whose history it does not continue.
// The sources of keys that the Set has received count too, even if they have no counter yet.
// The time is zero if the Set has no copy with a date.
func dataAge(all, sources []*Copy, merged *Merged) (since time.Time, peak uint64) {
	current := slices.IndexFunc(all, func(c *Copy) bool {
		ofOtherSet := c.ID() == all[0].ID() && c.Set != all[0].Set
		// A copy says nothing about the growth of a space that it has dropped, and that now comes back.
		lacksSpace := slices.ContainsFunc(terms.LiveNames(merged.Meta.Spaces()), c.HasDropped)
		return c.Dated() && !ofOtherSet && !lacksSpace
	})
	if current < 0 {
		return time.Time{}, 0
	}
	for i, c := range all {
		counts := i == current || merged.Shares[i].Leads || slices.Contains(sources, c)
		if !c.Dated() || !counts {
			continue
		}
		if since.IsZero() || c.AsOf().Before(since) {
			since = c.AsOf()
		}
		peak = max(peak, c.PeakRate())
	}
	return since, peak
}
