package redis

import "time"

// timeout returns how long the loop waits for a peer to finish a command, read its replies or
// close.
func (l *loop) patience(c *conn) time.Duration {
	if l.stopped && c.left {
		return min(l.s.cfg.linger, l.s.cfg.MaxWait)
	}
	return l.s.cfg.MaxWait
}

// startDeadline starts the connection's timeout unless it is already running.
func (l *loop) hurry(c *conn) {
	if !c.by.IsZero() {
		return
	}
	wait := l.patience(c)
	c.by = time.Now().Add(wait)
	l.late[c] = struct{}{}
	switch {
	case l.clock == nil:
		l.clock = time.AfterFunc(wait, l.ring)
	case len(l.late) == 1 || l.stopped && c.left:
		l.clock.Reset(wait)
	}
}

// clearDeadline cancels the connection's timeout.
func (l *loop) inTime(c *conn) {
	if !c.by.IsZero() {
		c.by = time.Time{}
		delete(l.late, c)
	}
}

func (l *loop) ring() {
	l.expires.Store(true)
	l.post(nil)
}

// expire closes the connections whose deadline has passed.
func (l *loop) expire() {
	now, first, pause := time.Now(), time.Time{}, l.s.cfg.MaxWait
	for c := range l.late {
		switch {
		case !now.Before(c.by):
			l.drop(c)
		case first.IsZero() || c.by.Before(first):
			first, pause = c.by, l.patience(c)
		}
	}
	if len(l.late) > 0 {
		// Wait at least an eighth of the timeout, so that many deadlines are handled in one pass.
		l.clock.Reset(max(first.Sub(now), pause/8))
	}
}
