// Package backoff computes the pauses between the attempts of a retry loop, and estimates latencies.
package backoff

import (
	"math/rand/v2"
	"time"
)

// Policy is an exponential back-off with jitter. The pause starts at First, and doubles with each
// retry up to Longest. Jitter shortens it by up to a half, so that callers which failed together do
// not retry together.
type Policy struct{ First, Longest time.Duration }

// Delay returns the pause that follows the given number of earlier pauses.
func (p Policy) Delay(pauses int) time.Duration { return p.DelayWith(pauses, rand.Float64()) }

// DelayWith is Delay for a caller with its own source of randomness. random is in [0, 1).
func (p Policy) DelayWith(pauses int, random float64) time.Duration {
	half := p.Ceiling(pauses) / 2
	return half + time.Duration(random*float64(half))
}

// Ceiling returns the pause without jitter.
func (p Policy) Ceiling(pauses int) time.Duration {
	if p.First > p.Longest>>pauses { // Unlike a left shift, this cannot overflow.
		return p.Longest
	}
	return p.First << pauses
}
