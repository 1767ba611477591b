// Package clock provides the clock on which leases are measured. It is monotonic and includes the
// time during which the machine was suspended, so a lease that expired during a suspend never
// appears valid.
//
// It measures only intervals: a reading is meaningless on another machine or after a reboot. For
// timers, use package time. For ages that are stored as timestamps, use Steady.
package clock

import "time"

// Clock reads the time since some fixed moment of this machine's boot. It never goes back.
type Clock interface {
	Now() time.Duration
}

type goClock struct{ start time.Time }

// Go returns package time's monotonic clock, for tests. Inside a synctest bubble it follows the
// bubble's fake time.
func Go() Clock { return goClock{start: time.Now()} }

func (c goClock) Now() time.Duration { return time.Since(c.start) }

// Simulated is the optional method of a Clock whose machine has its own time of day.
type Simulated interface{ Wall() time.Time }

// Wall returns the time of day on the machine that has the given clock, which may be nil. Only a
// simulated machine differs from time.Now.
func Wall(c Clock) time.Time {
	if simulated, ok := c.(Simulated); ok {
		return simulated.Wall()
	}
	return time.Now()
}
