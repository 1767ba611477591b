package recovery

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/seqsvr/seqsvr/cmd/seqctl/app"
	"github.com/seqsvr/seqsvr/internal/growth"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/node/answers"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// clocksDiffer is the clock skew that the base margin absorbs.
const clocksDiffer = 10 * time.Second

// assumption is a restore margin and what it rests on.
type assumption struct {
	margin int64
	// basis is empty for a margin that the operator gave.
	basis string
}

// estimate is the default margin for data of an age, given the peak rate of its busiest key.
func estimate(peak uint64, age time.Duration) assumption {
	measured := fmt.Sprintf("measured peak: %d per second", peak)
	if peak == 0 {
		measured = "no rate was recorded"
	}
	return assumption{
		margin: int64(growth.Margin(peak, age)),
		basis:  fmt.Sprintf("%d plus %d per second for %v; %s", growth.BaseMargin, growth.AssumedRate(peak), age.Truncate(time.Second), measured),
	}
}

// announce prints the assumption, also with --yes and with JSON output.
func (m assumption) announce(a *app.App, data string) {
	fmt.Fprintf(a.Err, "assuming that no counter grew by more than %d since %s (%s)\n", m.margin, data, cmp.Or(m.basis, "from --margin"))
	fmt.Fprintln(a.Err, "a counter that grew more, by a burst, advance, SET or import, will repeat numbers: pass a larger --margin, or import its value")
}

func (m assumption) request(restores ...int64) *seqpb.ReopenSetRequest {
	return &seqpb.ReopenSetRequest{Margin: uint64(m.margin), Estimated: m.basis != "", Details: &seqpb.RestoreDetails{RestoresMs: restores}}
}

// latestClock is the latest time among this machine and the leaders.
func latestClock(sets []answers.Set) time.Time {
	latest := time.Now()
	for i := range sets {
		if clock := sets[i].Clock(); clock.After(latest) {
			latest = clock
		}
	}
	return latest
}

func peakRate(sets []answers.Set) (peak uint64) {
	for i := range sets {
		peak = max(peak, sets[i].Said.PeakRate)
	}
	return peak
}

// ageOf is how old data is that was made then. Too much costs numbers and too little repeats
// them, so it counts to the latest of the clocks. If all are behind nobody knows the age.
func ageOf(made time.Time, clocks ...time.Time) (time.Duration, error) {
	age := slices.MaxFunc(clocks, time.Time.Compare).Sub(made)
	if age < -clocksDiffer {
		return 0, fmt.Errorf("the backup is dated %s, in the future for both this machine and the cluster: nothing was "+
			"advanced: correct the clocks, or pass a restore margin (--margin N)", made.Format(time.RFC3339))
	}
	return max(age, 0), nil
}

// marginFlag is a margin that the operator may give; 0: none is given.
type marginFlag int64

func (m *marginFlag) String() string { return strconv.FormatInt(int64(*m), 10) }
func (m *marginFlag) Type() string   { return "N" }
func (m *marginFlag) Set(text string) error {
	v, err := strconv.ParseInt(text, 10, 64)
	if err != nil || v < 1 || terms.Seq(v) > terms.MaxSeq/2 {
		return errors.New("want a restore margin of at least 1")
	}
	*m = marginFlag(v)
	return nil
}
