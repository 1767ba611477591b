package recovery

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/state/growth"
)

// maxClockSkew is how far in the future a backup's timestamp may be. The safety margin that a
// restore adds to counters covers a clock error of this size.
const maxClockSkew = 10 * time.Second

// RateAssumption is an assumed upper bound on how much any counter has grown since a backup. A restore
// adds this margin to every counter.
type RateAssumption struct {
	Margin int64
	// Basis describes how the margin was estimated. It is empty if the operator specified the
	// margin.
	Basis string
	// replaced is the default margin in whose place the operator has specified Margin.
	replaced int64
}

// Override replaces an estimate by the value of --margin, unless that is zero.
func (m RateAssumption) Override(flag MarginFlag) RateAssumption {
	if flag == 0 {
		return m
	}
	return RateAssumption{Margin: int64(flag), replaced: m.Margin}
}

// MarginEstimate returns the default restore margin for data of the given age, given the peak rate of its
// busiest key.
func MarginEstimate(peak uint64, age time.Duration) RateAssumption {
	measured := fmt.Sprintf("measured peak: %d per second", peak)
	if peak == 0 {
		measured = "no rate was recorded"
	}
	return RateAssumption{
		Margin: int64(growth.Margin(peak, age)),
		Basis:  fmt.Sprintf("%d plus %d per second for %v; %s", growth.BaseMargin, growth.AssumedRate(peak), age.Truncate(time.Second), measured),
	}
}

// Announce prints the margin, and warns that a counter that grew by more will repeat numbers.
// Callers must show this warning even with --yes or JSON output.
func (m RateAssumption) Announce(w io.Writer, data string) {
	fmt.Fprintf(w, "assuming that no counter grew by more than %d since %s (%s)\n", m.Margin, data, cmp.Or(m.Basis, "from --margin"))
	fmt.Fprintln(w, "a counter that grew more, by a burst, advance, SET or import, will repeat numbers: pass a larger --margin, or import its value")
	if m.Margin < m.replaced {
		fmt.Fprintf(w, "warning: --margin %d is below the default of %d, and replaces it for every key\n",
			m.Margin, m.replaced)
	}
}

// AgeOf returns the age of a backup. It uses the latest of the given clock readings, because too
// low an age could make a restore repeat numbers. It fails if the backup is dated in the future.
func AgeOf(made time.Time, clocks ...time.Time) (time.Duration, error) {
	age := slices.MaxFunc(clocks, time.Time.Compare).Sub(made)
	if age < -maxClockSkew {
		return 0, fmt.Errorf("the backup is dated %s, in the future for both this machine and the cluster: nothing was "+
			"advanced: correct the clocks, or pass a --margin of at least %d that covers the growth of every key",
			made.Format(time.RFC3339), growth.BaseMargin)
	}
	return max(age, 0), nil
}

// MarginFlag is the value of the --margin flag. Zero means that the flag was not given.
type MarginFlag int64

func (m *MarginFlag) String() string { return strconv.FormatInt(int64(*m), 10) }

// Type implements pflag.Value.
func (m *MarginFlag) Type() string { return "N" }

// Set implements pflag.Value.
func (m *MarginFlag) Set(text string) error {
	v, err := strconv.ParseInt(text, 10, 64)
	if err != nil || v < 1 || terms.Seq(v) > terms.MaxSeq/2 {
		return fmt.Errorf("want a restore margin of at least 1, and at most %d", terms.MaxSeq/2)
	}
	*m = MarginFlag(v)
	return nil
}
