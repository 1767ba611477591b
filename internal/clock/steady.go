package clock

import "time"

// Steady is a time of day that ignores steps of the wall clock, for ages that are stored as timestamps.
// It agrees with the wall clock until that is set. The zero value is the wall clock.
type Steady struct {
	clock Settable
	// OriginMS is the Unix time at which the clock read zero, by the wall clock before any step. It stays
	// valid for all processes until the machine reboots.
	OriginMS int64
}

// Settable is the optional method of a Clock that keeps pace with the wall clock unless that is set.
type Settable interface{ SinceBoot() time.Duration }

// SinceBoot implements Settable. NTP slews both clocks alike.
func (b boottime) SinceBoot() time.Duration { return b.Now() }

// NewSteady returns a Steady that continues the one with the given origin, or starts at the present time
// of day if that is 0. It is the wall clock unless c is Settable.
func NewSteady(c Clock, originMS int64) Steady {
	settable, ok := c.(Settable)
	if !ok {
		return Steady{}
	}
	if originMS == 0 {
		originMS = time.Now().Add(-settable.SinceBoot()).UnixMilli()
	}
	return Steady{clock: settable, OriginMS: originMS}
}

// NowMS returns the steady time in Unix ms.
func (s Steady) NowMS() uint64 {
	if s.clock == nil {
		return uint64(time.Now().UnixMilli())
	}
	return uint64(s.OriginMS + s.clock.SinceBoot().Milliseconds())
}

// stepMinMS exceeds the time between the readings of the two clocks, which would otherwise look like a step.
const stepMinMS = 100

// StepMS returns how far the wall clock is ahead of the steady time.
func (s Steady) StepMS() int64 {
	if step := time.Now().UnixMilli() - int64(s.NowMS()); max(step, -step) >= stepMinMS {
		return step
	}
	return 0
}
