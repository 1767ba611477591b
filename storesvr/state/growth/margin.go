package growth

import "time"

const (
	// BaseMargin is the fixed part of the restore margin, and covers unexpected bursts. The restore
	// margin is the amount that a restore from backup adds to every counter.
	BaseMargin = 2_000_000
	// Headroom is the safety factor applied to the measured peak allocation rate. A measured rate
	// below MinPeak numbers per second is treated as MinPeak.
	Headroom = 10
	MinPeak  = 1000
)

// AssumedRate returns the worst-case growth of a key, in numbers per second, given the measured
// peak rate. The default restore margin is based on it.
func AssumedRate(peak uint64) uint64 { return Headroom * max(peak, MinPeak) }

// Margin returns the default amount that a restore adds to every counter, given the peak allocation
// rate and the age of the backup.
func Margin(peak uint64, age time.Duration) uint64 {
	return uint64(min(BaseMargin+float64(AssumedRate(peak))*float64(max(age, 0)/time.Second), 1<<61))
}

// Outgrown reports whether a new backup is needed. That is the case once a counter may have grown
// by more than half of margin, the amount that a restore would add to it.
func Outgrown(grown, margin uint64) bool { return grown > margin/2 || grown >= Unbounded }
