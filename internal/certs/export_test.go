package certs

import "time"

// LookAgain makes the next connection check the files for changes, without waiting for
// pollInterval.
func (o *Own) LookAgain() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.lastPoll = time.Time{}
}
