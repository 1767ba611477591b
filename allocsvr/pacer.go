package allocsvr

import (
	"context"
	"time"

	"github.com/seqsvr/seqsvr/internal/notify"
)

// A node starts at most pushBurst route updates per pushInterval. Thousands at once would fill the
// scheduler's queues, and delay Raft heartbeats and lease renewals past their timeouts. A client that
// makes calls does not wait for its turn, because replies carry route updates too.
const (
	pushBurst    = 16
	pushInterval = 5 * time.Millisecond
)

// pushPacer spreads the updates of route streams over time, in order of arrival. A stream holds
// nothing while it sends, so a slow consumer delays no other.
type pushPacer struct {
	// turn is a lock that guards the fields below. It is a channel so that waiting can be canceled.
	turn chan struct{}
	// pushed counts the updates of the interval that ends at until.
	pushed int
	until  time.Time
}

func newPushPacer() *pushPacer { return &pushPacer{turn: make(chan struct{}, 1)} }

// wait blocks until the caller may send one update. It returns false if ctx ends first.
func (p *pushPacer) wait(ctx context.Context) bool {
	select {
	case p.turn <- struct{}{}:
	case <-ctx.Done():
		return false
	}
	defer func() { <-p.turn }()
	if p.pushed >= pushBurst && !notify.Pause(ctx, time.Until(p.until)) {
		return false
	}
	if now := time.Now(); !now.Before(p.until) {
		p.pushed, p.until = 0, now.Add(pushInterval)
	}
	p.pushed++
	return true
}
