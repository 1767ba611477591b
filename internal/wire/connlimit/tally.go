package connlimit

import (
	"sync"
	"time"
)

const logInterval = time.Minute

// Tally rate-limits the logging of an event that peers can trigger at will. It allows one line per
// minute, with the number of occurrences. The zero value is ready to use.
type Tally struct {
	mu   sync.Mutex
	last time.Time
	n    int
}

// Count records n occurrences of the event. If a log line is due, it returns the number of
// occurrences since the previous line, and true.
func (t *Tally) Count(n int) (since int, say bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.n += n
	if !t.last.IsZero() && time.Since(t.last) < logInterval {
		return 0, false
	}
	since, t.n, t.last = t.n, 0, time.Now()
	return since, true
}
