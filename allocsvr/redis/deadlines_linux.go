package redis

import "time"

// timeout returns how long the loop waits for a peer to finish a command, read its replies or
// close.
func (l *loop) timeout(c *conn) time.Duration {
	if l.stopped && c.halfClosed {
		return min(l.s.cfg.linger, l.s.cfg.MaxWait)
	}
	return l.s.cfg.MaxWait
}

// startDeadline starts the connection's timeout unless it is already running.
func (l *loop) startDeadline(c *conn) {
	if !c.deadline.IsZero() {
		return
	}
	wait := l.timeout(c)
	c.deadline = time.Now().Add(wait)
	l.withDeadline[c] = struct{}{}
	switch {
	case l.timer == nil:
		l.timer = time.AfterFunc(wait, l.onTimer)
	case len(l.withDeadline) == 1 || l.stopped && c.halfClosed:
		l.timer.Reset(wait)
	}
}

func (l *loop) clearDeadline(c *conn) {
	if !c.deadline.IsZero() {
		c.deadline = time.Time{}
		delete(l.withDeadline, c)
	}
}

func (l *loop) onTimer() {
	l.expires.Store(true)
	l.post(nil)
}

func (l *loop) expire() {
	now, first, pause := time.Now(), time.Time{}, l.s.cfg.MaxWait
	for c := range l.withDeadline {
		switch {
		case !now.Before(c.deadline):
			l.drop(c)
		case first.IsZero() || c.deadline.Before(first):
			first, pause = c.deadline, l.timeout(c)
		}
	}
	if len(l.withDeadline) > 0 {
		// Sleep for at least an eighth of the timeout, so that one wakeup handles many deadlines.
		l.timer.Reset(max(first.Sub(now), pause/8))
	}
}
