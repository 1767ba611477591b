package client

import (
	"slices"
	"time"
)

const (
	// editPause is the time for which joins and leaves are collected after an edit that was not full.
	editPause = 5 * time.Millisecond
	// removalsMax and keyBytesMax keep a request below 64 KiB, the lowest max_message_bytes of a node.
	removalsMax = 4 << 10
	keyBytesMax = 40 << 10
	// mergeAt is how many small fixed streams to one node may accumulate before the client merges them.
	mergeAt = 4
)

// targetID says which keys can share a stream.
type targetID struct{ addr, space, user string }

// watchTarget has the streams to one node for one space. That is one editable stream, unless the node is
// of release 0.7.0 or earlier. Each batch of keys then gets a fixed stream. watchHub.mu guards it.
//
// It sends keys only while no earlier request is unanswered. A client that starts with a million keys
// therefore sends them as fast as the node admits them, and a node that is down is asked only once.
type watchTarget struct {
	targetID
	hub     *watchHub
	queue   keyQueue
	streams []*keyStream
	// pauseEnds is the earliest time for an edit that is not full.
	pauseEnds time.Time
}

// send opens or edits streams. It returns when it must be called again without an event, or zero.
func (t *watchTarget) send(now time.Time) (next time.Time) {
	t.closeEmpty()
	if slices.ContainsFunc(t.streams, (*keyStream).unanswered) {
		return next
	}
	batchMax := t.hub.c.opts.maxBatch
	editable := false
	for _, s := range t.streams {
		if !s.editable {
			s.removals = nil // The node goes on reporting these keys until the stream is merged or closed.
			continue
		}
		editable = true
		switch {
		case len(t.queue)+len(s.removals) == 0:
		case len(t.queue) < batchMax && now.Before(t.pauseEnds):
			next = t.pauseEnds
		default:
			s.edit(t.queue.take(batchMax, anyKey))
			t.pauseEnds = now.Add(editPause)
		}
	}
	if !editable {
		t.openFixed(batchMax)
	}
	return next
}

// closeEmpty closes the streams that have no keys left, unless they are about to get some.
func (t *watchTarget) closeEmpty() {
	t.streams = slices.DeleteFunc(t.streams, func(s *keyStream) bool {
		unused := len(s.keys) == 0 && (!s.editable || len(t.queue) == 0)
		if unused {
			s.close()
		}
		return unused
	})
}

// requestBytes is the most that a key adds to a request.
func (k *watchedKey) requestBytes() int { return max(10, len(k.key.text)+3) }

func byRequestBytes(a, b *watchedKey) int { return a.requestBytes() - b.requestBytes() }

// keyQueue holds keys that wait to be sent.
type keyQueue []*watchedKey

func anyKey(*watchedKey) bool { return true }

// take removes up to limit keys from the queue, as long as they fit.
func (q *keyQueue) take(limit int, fits func(*watchedKey) bool) (keys []*watchedKey) {
	for bytes := 0; len(*q) > 0 && len(keys) < limit && bytes < keyBytesMax; {
		if k := (*q)[0]; !k.removed {
			if !fits(k) {
				return keys
			}
			keys, bytes = append(keys, k), bytes+k.requestBytes()
		}
		*q = (*q)[1:]
	}
	if len(*q) == 0 {
		*q = nil
	}
	return keys
}

// openFixed opens a stream for the next keys, as if the node will not agree to edits.
func (t *watchTarget) openFixed(batchMax int) {
	keys := t.queue.take(1, anyKey)
	if len(keys) == 0 {
		return
	}
	// Such a node refuses a whole stream if it refuses one key. Keys that it keeps refusing get streams
	// of their own, so that the others are unaffected.
	first := keys[0]
	if first.retry == nil || !first.retry.alone {
		keys = append(keys, t.queue.take(batchMax-1, func(k *watchedKey) bool {
			return k.unwatched == first.unwatched && (k.retry == nil || !k.retry.alone)
		})...)
	}
	// Merging replaces working streams with a new one, which a node at its limit might refuse.
	if !slices.ContainsFunc(keys, (*watchedKey).refusedAsBusy) {
		longest := slices.MaxFunc(keys, byRequestBytes).requestBytes()
		merged := t.detachSmallStreams(min(batchMax, keyBytesMax/longest) / 2)
		for len(merged) > 0 {
			t.open(merged.take(batchMax, anyKey))
		}
	}
	t.open(keys)
}

// detachSmallStreams closes the streams that have fewer keys than given, once there are enough of them to
// merge. It returns their keys.
func (t *watchTarget) detachSmallStreams(smallBelow int) (keys keyQueue) {
	small := slices.DeleteFunc(slices.Clone(t.streams), func(s *keyStream) bool { return len(s.keys) >= smallBelow })
	if len(small) < mergeAt {
		return nil
	}
	for _, s := range small {
		keys = append(keys, s.detachAll()...)
	}
	t.closeEmpty()
	return keys
}

// failQueue gives the waiting keys the failure of those that were sent before them.
func (t *watchTarget) failQueue(failures *watchFailures, why *reply) {
	for _, k := range withoutRemoved(t.queue) {
		failures.add(k, why)
	}
	t.queue = nil
}

// abandon ends the streams as if the node had stopped.
func (t *watchTarget) abandon() {
	for _, s := range t.streams {
		s.stop(errLeftCluster)
	}
}
