package ids

import (
	"sync/atomic"
	"time"
)

// clock is a wall clock that does not step backward. If the system time is set back, the clock
// keeps advancing from its last value for the life of the process. The exception is a large forward
// jump that is later corrected, in which case the clock follows the correction.
type clock struct {
	// read returns the wall-clock time and the monotonic time, in nanoseconds.
	read func() (wall, elapsed int64)
	// lead is added to monotonic time to get the current time. It is the largest difference between
	// wall-clock time and monotonic time seen so far.
	lead atomic.Int64
	// initial is the difference between wall-clock time and monotonic time at startup.
	initial int64
}

// jumpMax is how far this clock may stay ahead of a system clock that jumped forward and was then
// corrected. Beyond jumpMax, this clock steps back too, and IDs no longer ascend.
const jumpMax = int64(5 * time.Minute)

func newClock() *clock {
	start := time.Now()
	return &clock{initial: start.UnixNano(), read: func() (wall, elapsed int64) {
		now := time.Now()
		return now.UnixNano(), int64(now.Sub(start))
	}}
}

// now returns the time in Unix nanoseconds.
func (c *clock) now() int64 {
	for {
		lead := c.lead.Load() // load before reading the time, or a concurrent update could look like a clock rollback
		wall, elapsed := c.read()
		if corrected := max(wall-elapsed, c.initial); lead-corrected > jumpMax {
			c.lead.CompareAndSwap(lead, corrected)
			continue
		}
		if wall-elapsed <= lead {
			return elapsed + lead
		}
		if c.lead.CompareAndSwap(lead, wall-elapsed) {
			return wall
		}
	}
}
