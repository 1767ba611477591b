package backoff

import "time"

// This file estimates how long the next operation will take from how long recent ones took, as
// TCP does for its retransmission timer (RFC 6298).

// These are the weights of a new sample, as divisors.
const (
	meanGain      = 8
	deviationGain = 4
)

// Latency is a moving average of durations, and of their deviation from it. The zero value has no
// samples. A Latency is not safe for concurrent use.
type Latency struct {
	mean, deviation time.Duration
	sampled         bool
}

// Add records how long an operation took.
func (e *Latency) Add(took time.Duration) {
	if !e.sampled {
		e.mean, e.deviation, e.sampled = took, took/2, true
		return
	}
	difference := took - e.mean
	e.deviation += (difference.Abs() - e.deviation) / deviationGain
	e.mean += difference / meanGain
}

// Mean returns the typical duration, or 0 without samples.
func (e *Latency) Mean() time.Duration { return e.mean }

// Limit returns a duration that an operation rarely exceeds, or 0 without samples. It leaves a margin
// of half the mean even if all samples are equal.
func (e *Latency) Limit() time.Duration { return e.mean + max(4*e.deviation, e.mean/2) }
