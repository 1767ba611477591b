package growth

import "time"

const (
	// BaseMargin is the fixed part of the restore margin, the amount added to every counter when a
	// backup is restored. It covers bursts that the measured rate does not predict.
	BaseMargin = 2_000_000
	// Headroom is the safety factor applied to the measured peak rate. Rates below MinPeak are
	// treated as MinPeak.
	Headroom = 10
	MinPeak  = 1000
)

// AssumedRate returns the worst-case growth of a key, in numbers per second, given the measured
// peak rate. The default restore margin is based on it.
func AssumedRate(peak uint64) uint64 { return Headroom * max(peak, MinPeak) }

// Margin is the default restore margin for data of the given age and peak rate.
func Margin(peak uint64, age time.Duration) uint64 {
	return uint64(min(BaseMargin+float64(AssumedRate(peak))*float64(max(age, 0)/time.Second), 1<<61))
}

// Outgrown reports whether counters have grown by over half of the restore margin, so that a new
// backup is due.
func Outgrown(grown, margin uint64) bool { return grown > margin/2 || grown >= Unbounded }
