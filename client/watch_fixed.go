package client

import "slices"

// A node of release 0.7.0 or earlier has no editable streams. Each batch of keys gets a fixed stream there,
// and the node refuses a whole stream if it refuses one key.

// mergeAt is how many small fixed streams to one node may accumulate before the client merges them.
const mergeAt = 4

// takeAlike removes keys that can share a stream even if it turns out to be fixed. Keys that the node keeps
// refusing get streams of their own, so that the others are unaffected.
func (q *keyQueue) takeAlike(limit int) []*watchedKey {
	keys := q.take(1, anyKey)
	if len(keys) == 0 || keys[0].mustAskAlone() {
		return keys
	}
	alike := func(k *watchedKey) bool { return k.unwatched == keys[0].unwatched && !k.mustAskAlone() }
	return append(keys, q.take(limit-1, alike)...)
}

func (k *watchedKey) mustAskAlone() bool { return k.retry != nil && k.retry.alone }

func byRequestBytes(a, b *watchedKey) int { return a.requestBytes() - b.requestBytes() }

// mergeFixed reduces the number of streams before one is opened for the given keys.
func (t *watchTarget) mergeFixed(next []*watchedKey) {
	// Merging replaces working streams with a new one, which a node at its limit might refuse.
	if slices.ContainsFunc(next, (*watchedKey).refusedAsBusy) {
		return
	}
	batchMax := t.hub.c.opts.maxBatch
	longest := slices.MaxFunc(next, byRequestBytes).requestBytes()
	merged := t.detachSmallStreams(min(batchMax, keyBytesMax/longest) / 2)
	for len(merged) > 0 {
		t.open(merged.take(batchMax, anyKey), nil)
	}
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
