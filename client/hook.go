package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/seqsvr/seqsvr/internal/clock/monotonic"
)

// CallEvent describes a finished call, for tracing and metrics. In a call with several keys, Node, Queued
// and NodeTime are those of the key that finished last.
type CallEvent struct {
	// Operation is alloc, current, diff, gaps or advance.
	Operation string
	// Space is the space of the first key.
	Space string
	// Keys is the number of keys.
	Keys     int
	Duration time.Duration
	// Err is the error of the first key that failed, or nil.
	Err error
	// Attempts is the most requests that any key was sent in. It is 0 if nothing was sent.
	Attempts int
	// Node is the address of the last attempt, or "" if nothing was sent. If an earlier attempt succeeds while
	// the last is still unanswered, Node and NodeTime describe the earlier attempt.
	Node string
	// Queued is the time in the client before the first attempt, or all of Duration if there was none.
	Queued time.Duration
	// NodeTime is how long the node took for the last attempt. It is 0 if the node did not say, which it
	// does only from 10 ms on.
	NodeTime time.Duration
}

// WithOnCall makes the client call hook at the end of each allocation, read, diff, advance and request for
// gaps, including those that it refuses. The hook gets the call's context. It runs in the caller's goroutine,
// so it must be quick, and safe for concurrent use.
func WithOnCall(hook func(context.Context, CallEvent)) Option {
	return func(o *options) { o.onCall = hook }
}

var methodNames = [...]string{methodAlloc: "alloc", methodCurrent: "current", methodDiff: "diff", methodGaps: "gaps", methodAdvance: "advance"}

// journey sums up the attempts of one key that were sent.
type journey struct {
	attempts int
	// firstSent is by monotonic.UnixNano.
	firstSent int64
	lastNode  *node
	nodeTime  time.Duration
}

// noteAttempt adds the attempt that has just ended, or that the call has stopped waiting for.
func (o *op) noteAttempt(nodeTime time.Duration) {
	if o.sentAt == 0 {
		return
	}
	j := &o.journey
	if j.attempts++; j.attempts == 1 {
		j.firstSent = o.sentAt
	}
	j.lastNode, j.nodeTime = o.node, nodeTime
}

// queued returns the part of a call before the first attempt.
func (j *journey) queued(began, ended time.Time) time.Duration {
	if j.attempts == 0 {
		return ended.Sub(began)
	}
	return max(0, time.Duration(j.firstSent-monotonic.UnixNano(began)))
}

// timeSpent says where the time of a call has gone. It is formatted only on demand, because a surge
// can fail many keys.
type timeSpent struct {
	queued, sent, nodeTime time.Duration
	attempts               int
	node                   string
}

func (j *journey) timeSpent(began time.Time) *timeSpent {
	now := time.Now()
	s := &timeSpent{queued: j.queued(began, now), attempts: j.attempts, nodeTime: j.nodeTime}
	if j.attempts > 0 {
		s.sent, s.node = now.Sub(began)-s.queued, j.lastNode.addr
	}
	return s
}

func (s *timeSpent) String() string {
	text := fmt.Sprintf("%d ms in the client's queue", s.queued.Milliseconds())
	switch s.attempts {
	case 0:
		return text + "; nothing was sent"
	case 1:
		text += fmt.Sprintf(", then %d ms in 1 attempt at %s", s.sent.Milliseconds(), s.node)
	default:
		text += fmt.Sprintf(", then %d ms in %d attempts, the last at %s", s.sent.Milliseconds(), s.attempts, s.node)
	}
	if s.nodeTime > 0 {
		text += fmt.Sprintf(", which reported %d ms", s.nodeTime.Milliseconds())
	}
	return text
}

// callTrace collects a CallEvent. It is nil if the client has no hook.
type callTrace struct {
	ctx   context.Context
	hook  func(context.Context, CallEvent)
	began time.Time
	event CallEvent
	last  journey
}

// trace begins the trace of a call. first returns its first key. The caller must defer end.
func (c *Client) trace(ctx context.Context, m method, keys int, first func() Key) *callTrace {
	if c.opts.onCall == nil {
		return nil
	}
	t := &callTrace{ctx: ctx, hook: c.opts.onCall, began: time.Now(), event: CallEvent{Operation: methodNames[m], Keys: keys}}
	if keys > 0 {
		t.event.Space = first().Space()
	}
	return t
}

func (t *callTrace) keyFinished(o *op) {
	if t != nil {
		t.last, t.event.Attempts = o.journey, max(t.event.Attempts, o.journey.attempts)
	}
}

func (t *callTrace) end(err *error) {
	if t == nil {
		return
	}
	e, now := t.event, time.Now()
	e.Duration, e.Queued, e.NodeTime, e.Err = now.Sub(t.began), t.last.queued(t.began, now), t.last.nodeTime, *err
	if t.last.attempts > 0 {
		e.Node = t.last.lastNode.addr
	}
	if partial, ok := errors.AsType[*PartialError](e.Err); ok {
		e.Err = partial.First
	}
	t.hook(t.ctx, e)
}
