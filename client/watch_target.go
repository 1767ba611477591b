package client

import (
	"slices"
	"time"
)

// editPause is the time for which joins and leaves are collected after an edit that was not full.
const editPause = 5 * time.Millisecond

// targetID says which keys can share a stream.
type targetID struct{ addr, space, user string }

// watchTarget has the streams to one node for one space. That is one stream, and those that have
// moved here. watchHub.mu guards it.
//
// A stream gets keys only while no earlier request is unanswered. A client that starts with a million keys
// therefore sends them as fast as the node admits them, and a node that is down is asked only once.
type watchTarget struct {
	targetID
	hub     *watchHub
	queue   keyQueues
	streams []*keyStream
}

// send opens or edits streams. It returns when it must be called again without an event, or zero.
func (t *watchTarget) send(now time.Time) (next time.Time) {
	t.closeEmpty()
	if len(t.streams) == 0 {
		t.openNext()
	}
	for _, s := range t.streams {
		if !s.unanswered() {
			next = earlier(next, t.sendEdit(s, now))
		}
	}
	return next
}

// sendEdit lets joins take turns with the keys that are being resent. It returns when a pause ends, or zero.
func (t *watchTarget) sendEdit(s *keyStream, now time.Time) (next time.Time) {
	batchMax := t.hub.c.opts.maxBatch
	changed := len(t.queue.joins)+len(s.removals) > 0
	due := changed && (len(t.queue.joins) >= batchMax || !now.Before(s.pauseEnds))
	resending := s.move != nil || len(t.queue.resent) > 0
	s.joinsTurn = due && !(resending && s.joinsTurn)
	switch {
	case s.joinsTurn:
		s.edit(s.attach(t.queue.joins.take(batchMax)))
		s.pauseEnds = now.Add(editPause)
	case len(t.queue.resent) > 0:
		s.edit(s.attach(t.queue.resent.take(batchMax)))
	case s.move != nil:
		s.edit(s.attachResumed(s.move.take(t.hub)))
	case changed:
		return s.pauseEnds
	}
	return next
}

// openNext opens a stream for the next keys.
func (t *watchTarget) openNext() {
	for _, q := range []*keyQueue{&t.queue.resent, &t.queue.joins} {
		if keys := q.take(t.hub.c.opts.maxBatch); len(keys) > 0 {
			t.open(keys, nil)
			return
		}
	}
}

// closeEmpty closes the streams that have no keys left, unless they are about to get some.
func (t *watchTarget) closeEmpty() {
	t.streams = slices.DeleteFunc(t.streams, func(s *keyStream) bool {
		unused := len(s.keys) == 0 && s.move == nil && (s.applied == 0 || t.queue.len() == 0)
		if unused {
			s.close()
		}
		return unused
	})
}

func (t *watchTarget) forget(s *keyStream) {
	t.streams = slices.DeleteFunc(t.streams, func(other *keyStream) bool { return other == s })
}

// failQueue gives the waiting keys the failure of those that were sent before them.
func (t *watchTarget) failQueue(failures *watchFailures, why *reply) {
	for _, k := range withoutRemoved(slices.Concat(t.queue.resent, t.queue.joins)) {
		failures.add(k, why)
	}
	t.queue = keyQueues{}
}

// abandon ends the streams as if the node had stopped.
func (t *watchTarget) abandon(why error) {
	for _, s := range t.streams {
		s.stop(why)
	}
}
