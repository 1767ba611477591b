package testenv

import (
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
)

// Bubble runs f in virtual time, like [synctest.Test].
//
// With the race detector, the process has one processor meanwhile. Go 1.26 runs all timers of a
// bubble in one context of the detector, which crashes if two threads fire timers at once. The
// detector still finds races, because it looks for missing synchronization and not for overlap.
func Bubble(t *testing.T, f func(*testing.T)) {
	t.Helper()
	if Race {
		oneProcessor.enter()
		defer oneProcessor.leave()
	}
	synctest.Test(t, f) //nolint:forbidigo // all other code calls it through this function
}

var oneProcessor processorLimit

// processorLimit keeps GOMAXPROCS at 1 until the last of several parallel tests has left.
type processorLimit struct {
	mu       sync.Mutex
	tests    int
	previous int
}

func (l *processorLimit) enter() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.tests == 0 {
		l.previous = runtime.GOMAXPROCS(1)
	}
	l.tests++
}

func (l *processorLimit) leave() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.tests--
	if l.tests == 0 {
		runtime.GOMAXPROCS(l.previous)
	}
}
