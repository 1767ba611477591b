package ids

import (
	"sync/atomic"
	"time"
)

// clock is a wall clock that keeps advancing when the system time is set back. It steps back only
// when a large forward jump of the system time is undone.
type clock struct {
	// read returns the wall-clock time and the monotonic time, in nanoseconds.
	read func() (wall, elapsed int64)
	// The largest offset of wall-clock time from monotonic time seen so far, in nanoseconds.
	lead atomic.Int64
	// initial is the difference between wall-clock time and monotonic time at startup.
	initial int64
}

// If the system time jumps forward by more than jumpMax and then returns, this clock returns too.
// New IDs are then lower than earlier ones.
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
		lead := c.lead.Load() // must precede c.read, or a concurrent update looks like a backward time jump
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
