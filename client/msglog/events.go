package msglog

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"
)

// EventKind tells what an Event reports.
type EventKind string

// The kinds of events.
const (
	// Waiting means that a reader is still waiting for an absent number, although Config.Grace and another 2 s
	// have passed. An open transaction probably has the number. The event recurs at that interval.
	Waiting EventKind = "waiting"
	// Waited means that a reader's wait has ended. Short waits are normal, because writers commit out of order.
	Waited EventKind = "waited"
	// Voided means that this process has committed void rows.
	Voided EventKind = "voided"
)

// Event is a wait or a void; see Config.OnEvent.
type Event struct {
	Kind         EventKind
	Conversation string
	// The numbers from Seq to Last are voided. A wait is for one number.
	Seq, Last int64
	// Duration is how long the reader has waited, or how long this process had known of the voided numbers.
	Duration time.Duration
	// Own is set if a writer has voided its own numbers. Otherwise their writers were slow or are gone.
	Own bool
	// Err is why a reader has stopped waiting while the number was still absent, or nil.
	Err error
}

func (s span) event(kind EventKind, since time.Time) Event {
	return Event{Kind: kind, Conversation: s.conversation, Seq: s.seq, Last: s.last, Duration: time.Since(since)}
}

// emit passes events to the hook. Without one, it logs the waits that are long or have used up a deadline. A hung
// fan-out stops thousands of readers, so it logs at most one a second.
func (l *Log) emit(events ...Event) {
	for _, e := range events {
		isLong := e.Kind != Voided && e.Duration >= l.hungAfter() || errors.Is(e.Err, context.DeadlineExceeded)
		if l.cfg.OnEvent != nil {
			l.cfg.OnEvent(e)
		} else if now := time.Now().Unix(); isLong && l.loggedAt.Swap(now) != now {
			slog.Warn("an absent number holds a reader of the message log back", "library", "seqsvr", "table", l.cfg.Table,
				"conversation", e.Conversation, "number", e.Seq, "waited", e.Duration.Round(time.Millisecond), "ended", e.Kind == Waited)
		}
	}
}

// wait is a reader's wait for an absent number. In the zero value, the reader is not waiting.
type wait struct {
	absent span
	since  time.Time
	// stop ends the reminders.
	stop func()
}

// at notes that a number stops the reader. If the reader was waiting for another, at returns the end of that wait.
func (w *wait) at(l *Log, p position) (ended []Event) {
	if w.stop != nil && w.absent.position == p {
		return nil
	}
	ended = w.end(nil)
	absent, since := span{p, p.seq}, time.Now()
	over := make(chan struct{})
	timer := time.AfterFunc(l.hungAfter(), func() {
		for ticks := time.Tick(l.hungAfter()); ; {
			l.emit(absent.event(Waiting, since))
			select {
			case <-ticks:
			case <-over:
				return
			}
		}
	})
	*w = wait{absent, since, func() { timer.Stop(); close(over) }}
	return ended
}

// end returns the event of the wait, if there is one.
func (w *wait) end(err error) []Event {
	if w.stop == nil {
		return nil
	}
	w.stop()
	e := w.absent.event(Waited, w.since)
	*w, e.Err = wait{}, err
	return []Event{e}
}

// finish ends the wait of a call, and adds it to the call's error.
func (w *wait) finish(l *Log, err *error) {
	for _, e := range w.end(*err) {
		if l.emit(e); *err != nil {
			*err = fmt.Errorf("waited %v for the writer of number %d: %w", e.Duration.Round(time.Millisecond), e.Seq, *err)
		}
	}
}
