package growth

import "time"

const (
	// BaseMargin covers bursts that no measured rate predicts.
	BaseMargin = 2_000_000
	// Headroom is the safety factor applied to the measured peak rate. A lower rate than MinPeak is
	// rounded up to it.
	Headroom = 10
	MinPeak  = 1000
)

// AssumedRate is the growth per second that a default margin allows each key.
func AssumedRate(peak uint64) uint64 { return Headroom * max(peak, MinPeak) }

// Margin is the default restore margin for data of the given age and peak rate.
func Margin(peak uint64, age time.Duration) uint64 {
	return uint64(min(BaseMargin+float64(AssumedRate(peak))*float64(max(age, 0)/time.Second), 1<<61))
}

// Outgrown reports whether growth has used up half of a margin, so that a new backup is due.
func Outgrown(grown, margin uint64) bool { return grown > margin/2 || grown >= Unbounded }
