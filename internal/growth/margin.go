package growth

import "time"

const (
	// BaseMargin is the fixed part of the restore margin, and covers unexpected bursts. The restore
	// margin is the amount that a restore from backup adds to every counter.
	BaseMargin = 2_000_000
	// Headroom is the safety factor by which the measured peak rate is multiplied. MinPeak is the
	// lowest peak rate assumed, in numbers per second.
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

// Outgrown reports whether a new backup is due, because a counter may have grown by more than half
// of the restore margin.
func Outgrown(grown, margin uint64) bool { return grown > margin/2 || grown >= Unbounded }
