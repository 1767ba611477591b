package traffic

import "time"

// This file explains slow requests. It keeps a node's slowest requests and the pauses of its
// process, for the log and for seqctl top --slow. It never sees a key.

// Cause is what a request spent its time on.
type Cause uint8

// A request is in one of these states at a time, except for Pause, which can interrupt any of them.
const (
	// Other is the time in which the node reads, runs and answers the request.
	Other Cause = iota
	// Queue is the wait behind other requests, for the CPU or for room at the stores.
	Queue
	// Stores is the wait for a commit or a read.
	Stores
	// Election is a wait for the stores during which the node had no leader, or got a new one.
	Election
	// Section is the wait for a handover, for a migration or for the node's start.
	Section
	// Forward is the wait for another node.
	Forward
	// Pause is the time in which the process did not run.
	Pause

	causeCount
)

var causeNames = [causeCount]string{"other", "queue", "stores", "election", "section", "forward", "pause"}

func (c Cause) String() string { return causeNames[c] }

// Times divides a request's time by cause.
type Times [causeCount]time.Duration

// Total returns the request's whole time.
func (t *Times) Total() (total time.Duration) {
	for _, d := range t {
		total += d
	}
	return total
}

// Main returns the cause that took the most time.
func (t *Times) Main() (main Cause) {
	for c, d := range t {
		if d > t[main] {
			main = Cause(c)
		}
	}
	return main
}

// Each yields the causes that took any time.
func (t *Times) Each(yield func(Cause, time.Duration) bool) {
	for c, d := range t {
		if d > 0 && !yield(Cause(c), d) {
			return
		}
	}
}

// blamePause moves time to Pause from the main cause, whose clock ran on while the process did not.
func (t *Times) blamePause(paused time.Duration) {
	main := t.Main()
	paused = min(paused, t[main])
	t[main] -= paused
	t[Pause] += paused
}

// Milliseconds rounds d to a tenth of a millisecond, which is the precision of all reports.
func Milliseconds(d time.Duration) float64 {
	return float64(d.Round(100*time.Microsecond)) / float64(time.Millisecond)
}
