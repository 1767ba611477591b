package ids

import (
	"sync/atomic"
	"time"
)

// clock is the machine's time without steps back: if that is set back, the clock goes
// on from where it was, at its old pace, until the process ends. The exception is a
// large jump forward that is then corrected: the clock follows the correction.
type clock struct {
	// read gives the machine's time, and the time since some moment by a clock
	// that nobody sets, in nanoseconds.
	read func() (wall, elapsed int64)
	// lead is the largest wall−elapsed seen so far.
	lead atomic.Int64
	// initial is wall−elapsed at the start.
	initial int64
}

// jumpMax is the largest forward jump that outlasts its correction, to keep IDs ascending.
const jumpMax = int64(5 * time.Minute)

func newClock() *clock {
	start := time.Now()
	return &clock{initial: start.UnixNano(), read: func() (wall, elapsed int64) {
		now := time.Now()
		return now.UnixNano(), int64(now.Sub(start))
	}}
}

// now is in nanoseconds since 1970.
func (c *clock) now() int64 {
	for {
		lead := c.lead.Load() // first, or an old reading could pass for a correction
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
