package testenv

import (
	"errors"
	"time"
)

// A poll pauses for a multiple of the time that its last check took. A cheap condition is therefore
// noticed at once, and one that starts a process leaves the CPU to the cluster.
const (
	pausePerCheck = 4
	pauseMin      = time.Millisecond
	pauseMax      = 200 * time.Millisecond
)

// T is the part of testing.TB that a property test's T also has.
type T interface {
	Helper()
	Fatalf(format string, args ...any)
}

// EventuallySucceeds calls check until it returns nil, and returns how long that took. If the time
// runs out, it ends the test with the last error. It also works in the virtual time of synctest.
func EventuallySucceeds(t T, within time.Duration, check func() error) time.Duration {
	t.Helper()
	start := time.Now()
	for {
		checkStart := time.Now()
		err := check()
		elapsed := time.Since(start)
		if err == nil {
			return elapsed
		}
		if elapsed >= within {
			t.Fatalf("timed out after %v: %v", within, err)
			return elapsed
		}
		pause := max(pausePerCheck*time.Since(checkStart), pauseMin)
		<-time.After(min(pause, pauseMax, within-elapsed))
	}
}

// Eventually is [EventuallySucceeds] for a condition, which what describes.
func Eventually(t T, within time.Duration, what string, done func() bool) time.Duration {
	t.Helper()
	notDone := errors.New("waiting for: " + what)
	return EventuallySucceeds(t, within, func() error {
		if !done() {
			return notDone
		}
		return nil
	})
}
