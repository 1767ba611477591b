package keywatch

import (
	"sync"
	"time"
)

const (
	// A sender is busy once it has sent more than paceChanges changes within pacePeriod.
	pacePeriod  = 100 * time.Millisecond
	paceChanges = 400
	// A message counts for at most messageChangesMax changes, so that one fan-out does not make it busy.
	messageChangesMax = 8
	// busyFor is how long it then collects changes. Collecting hides the rate, which is measured anew afterwards.
	busyFor = time.Second
)

// Pace tells when changes are so frequent that a message for each would take time from allocations.
// The zero value is ready, and is safe for concurrent use.
type Pace struct {
	mu                    sync.Mutex
	periodEnds, busyUntil time.Time
	changes               int
}

// Count records a message, and reports whether a pause should follow it.
func (p *Pace) Count(changes int) (busy bool) {
	now := time.Now()
	p.mu.Lock()
	defer p.mu.Unlock()
	if now.After(p.periodEnds) {
		p.periodEnds, p.changes = now.Add(pacePeriod), 0
	}
	p.changes += min(changes, messageChangesMax)
	if p.changes > paceChanges {
		p.busyUntil = now.Add(busyFor)
	}
	return now.Before(p.busyUntil)
}
