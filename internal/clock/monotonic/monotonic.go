// Package monotonic holds a time in an integer. It is apart from package clock, whose dependencies the
// SDK does without.
package monotonic

import "time"

var started = time.Now()

// UnixNano is like now.UnixNano, but ignores the steps of the wall clock since the process started. Use
// it for a time that must fit an atomic word.
func UnixNano(now time.Time) int64 { return started.UnixNano() + int64(now.Sub(started)) }
