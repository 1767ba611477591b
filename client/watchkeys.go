package client

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/router"
)

// KeyNews is one update from WatchKeys.
type KeyNews struct {
	// Readings holds the newest values. Each key appears at most once, and its value never
	// decreases between updates.
	Readings []Reading
	// Missed is set if intermediate values were skipped. This happens when a key changes faster
	// than the node can send updates or the callback can handle them.
	Missed bool
	// Unwatched lists the keys that the client has failed to watch for longer than the timeout set
	// by WithBudget. Each failure is reported once, and the client keeps retrying. When a key
	// recovers, it appears in Readings again, even if its value has not changed.
	Unwatched []KeyFailure
}

// KeyFailure is the reason why a key is not being watched. Err is an *Error.
type KeyFailure struct {
	Key Key
	Err error
}

// WatchKeys calls f with the current number of each key, and then with the newest numbers whenever
// keys change. Changes are coalesced over about ten milliseconds. The watch continues when a key
// changes owner, without missing its latest value. WatchKeys returns when ctx ends, the client is
// closed or a key is invalid.
//
// f is not called concurrently. Updates are not queued while f runs: the next call gets the newest
// values, with KeyNews.Missed set.
//
// If a key cannot be watched within the timeout set by WithBudget, it is reported in
// KeyNews.Unwatched. The other keys are unaffected. ErrBusy means that the key's node has reached
// its limit of watched keys. In that case, watch fewer keys or add nodes.
//
// Watching an idle key costs almost nothing. Reported values may be a few milliseconds old; use
// Current for an exact value.
func (c *Client) WatchKeys(ctx context.Context, keys []Key, f func(KeyNews)) error {
	if err := c.enter(); err != nil {
		return asReadError(err)
	}
	c.leave() // Client.Close must not wait for this long-running call
	w := &keyWatch{
		c: c, keys: make([]watchedKey, len(keys)), streams: make(map[*keyStream]struct{}),
		news: make(chan struct{}, 1), wake: make(chan struct{}, 1),
	}
	t := c.routes.hub.Load()
	for i, key := range keys {
		id, space, err := key.resolve(t)
		if err != nil {
			return asReadError(err)
		}
		w.keys[i] = watchedKey{key: key, id: id, space: *space}
	}
	var end context.CancelFunc
	w.ctx, end = context.WithCancel(ctx)
	defer w.wg.Wait()
	defer end()
	defer context.AfterFunc(c.base, end)()
	w.wg.Go(w.follow)
	for {
		select {
		case <-w.news:
		case <-w.ctx.Done():
			if err := ctx.Err(); err != nil {
				return err
			}
			return &Error{Kind: KindUnavailable, Err: ErrClosed, reads: true}
		}
		n, err := w.collect()
		if err != nil {
			return err
		}
		if len(n.Readings)+len(n.Unwatched) > 0 {
			f(n)
		}
	}
}

// keyWatch is the state of one WatchKeys call. One goroutine per stream stores the received values,
// and the caller's goroutine collects them. A background goroutine assigns keys to streams.
type keyWatch struct {
	c    *Client
	ctx  context.Context
	wg   sync.WaitGroup
	news chan struct{}
	wake chan struct{}

	mu     sync.Mutex
	keys   []watchedKey
	dirty  []int
	missed bool
	// unwatched holds the indices of the keys whose failure has not been reported to the caller
	// yet.
	unwatched []int
	streams   map[*keyStream]struct{}
	fatal     error
}

type watchedKey struct {
	key   Key
	id    terms.Key
	space terms.Space
	value int64
	// seen is true once the key has a value. dirty is true while a change has not been reported to
	// the caller.
	seen, dirty bool
	stream      *keyStream
	// lost is the time at which updates for the key stopped. It is zero while the key is
	// being watched successfully.
	lost time.Time
	// failure is set when the client has timed out trying to watch the key. failureDue is
	// true until the caller has been told.
	failure    *Error
	failureDue bool
	attempt
}

func (w *keyWatch) collect() (KeyNews, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	n := KeyNews{Missed: w.missed, Readings: make([]Reading, len(w.dirty))}
	for j, i := range w.dirty {
		k := &w.keys[i]
		k.dirty = false
		n.Readings[j] = Reading{Key: k.key, Current: k.value}
	}
	for _, i := range w.unwatched {
		if k := &w.keys[i]; k.failureDue {
			k.failureDue = false
			n.Unwatched = append(n.Unwatched, KeyFailure{k.key, k.failure})
		}
	}
	w.dirty, w.missed, w.unwatched = w.dirty[:0], false, w.unwatched[:0]
	return n, w.fatal
}

func (w *keyWatch) follow() {
	var seen *router.Table
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for w.ctx.Err() == nil {
		t, changed := w.c.routes.hub.Watch()
		if t != seen {
			w.reroute(t)
			seen = t
		}
		if next := w.place(t); !next.IsZero() {
			timer.Reset(time.Until(next))
		} else {
			timer.Stop()
		}
		select {
		case <-changed:
		case <-w.wake:
		case <-timer.C:
		case <-w.ctx.Done():
		}
	}
}

// reroute applies a new route table. It removes keys from the streams of their former owners, and
// retries the keys that were waiting for new routes.
func (w *keyWatch) reroute(t *router.Table) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for i := range w.keys {
		k := &w.keys[i]
		if k.stream == nil {
			if waitsForRoutes(k.code) {
				k.due = time.Time{}
			}
			continue
		}
		r, exact, err := w.c.routes.lookup(t, k.id, false)
		if err == nil && !(exact && k.exact) && r.Owned() && r.Owner.Addr != k.stream.addr && !k.hint.supersedes(&r) {
			w.detach(k)
			k.due = time.Time{}
		}
	}
}

// mergeAt is how many small streams to one node may accumulate before the client merges them.
const mergeAt = 4

type streamTarget struct {
	addr  string
	space string
}

// place subscribes to the unwatched keys that are due for a retry. It returns the time
// when the next retry is due.
func (w *keyWatch) place(t *router.Table) (next time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	// A node rejects a whole stream if it rejects one key. Keep repeatedly rejected keys in
	// separate streams, so that the other keys are unaffected.
	type group struct {
		streamTarget
		failing bool
	}
	groups := make(map[group][]int)
	for i := range w.keys {
		k := &w.keys[i]
		if k.stream != nil {
			continue
		}
		if !k.due.After(now) {
			if addr := w.route(t, i); addr != "" {
				to := group{streamTarget{addr, k.space.Name}, k.failure != nil}
				groups[to] = append(groups[to], i)
				continue
			}
		}
		if next.IsZero() || k.due.Before(next) {
			next = k.due
		}
	}
	for to, keys := range groups {
		// Merging replaces a node's working streams with a new one. Skip it if the node is at its
		// limit of watched keys, because the node might reject the new stream.
		if !slices.ContainsFunc(keys, func(i int) bool { return w.keys[i].code == seqpb.Code_CODE_BUSY }) {
			w.startAll(to.streamTarget, w.detachSmallStreams(to.streamTarget))
		}
		w.startAll(to.streamTarget, keys)
	}
	return next
}

func (w *keyWatch) startAll(to streamTarget, keys []int) {
	for len(keys) > 0 {
		n := min(len(keys), w.c.opts.maxBatch)
		w.start(to, keys[:n:n])
		keys = keys[n:]
	}
}

// route returns the address of the node that serves a key. If there is none, it
// schedules a retry and returns "".
func (w *keyWatch) route(t *router.Table, i int) string {
	k := &w.keys[i]
	r, exact, err := w.c.routes.lookup(t, k.id, false)
	k.exact = exact
	if err == nil {
		if addr := k.attempt.route(&r); addr != "" {
			return addr
		}
	}
	w.c.routes.refreshFor(r.Set)
	if err == nil {
		err = errNoOwner
	}
	k.node = nil
	w.scheduleRetry(i, seqpb.Code_CODE_NOT_READY, err)
	return ""
}

// detachSmallStreams closes a node's streams that carry few keys, once there are enough such
// streams to merge. It returns their keys for resubscription.
func (w *keyWatch) detachSmallStreams(to streamTarget) (keys []int) {
	var small []*keyStream
	for s := range w.streams {
		if s.streamTarget == to && s.left < w.c.opts.maxBatch/2 {
			small = append(small, s)
		}
	}
	if len(small) < mergeAt {
		return nil
	}
	for _, s := range small {
		for _, i := range s.keys {
			if w.keys[i].stream == s {
				w.detach(&w.keys[i])
				keys = append(keys, i)
			}
		}
	}
	return keys
}

// detach removes a key from its stream, and closes the stream if that was its last key.
func (w *keyWatch) detach(k *watchedKey) {
	s := k.stream
	k.stream = nil
	s.left--
	if s.left == 0 {
		s.stop()
		delete(w.streams, s)
	}
}

// leave detaches a key from a stream that no longer serves it. It then schedules a retry or, for a
// permanent error, ends the watch.
func (w *keyWatch) leave(i int, r *reply) {
	k := &w.keys[i]
	k.node, k.code = k.stream.node, r.code
	w.detach(k)
	elsewhere := w.c.routes.recordFailure(&k.attempt, k.id, false, r)
	next, refresh := decide(outcome{code: r.code, idempotent: true, elsewhere: elsewhere, redirects: k.redirects})
	if refresh {
		w.c.routes.refreshFor(k.set)
	}
	switch next {
	case stepNow:
		k.redirects++
		k.due = time.Time{}
	case stepWait:
		w.scheduleRetry(i, r.code, r.cause)
	default:
		if w.fatal == nil {
			w.fatal = &Error{Kind: Kind(r.code), Key: k.key, Owner: k.node.addr, Err: r.cause, reads: true}
		}
		notify.Ring(w.news)
	}
}

func (w *keyWatch) scheduleRetry(i int, code seqpb.Code, cause error) {
	k := &w.keys[i]
	k.code, k.redirects = code, 0
	now := time.Now()
	if k.lost.IsZero() {
		k.lost = now
	}
	if k.failure == nil && now.Sub(k.lost) >= w.c.opts.budget {
		k.failure = &Error{Kind: kindOfRead(code), Key: k.key, Epoch: uint64(k.epoch), Err: cause, watch: true}
		if k.node != nil {
			k.failure.Owner = k.node.addr
		}
		k.failureDue = true
		w.unwatched = append(w.unwatched, i)
		notify.Ring(w.news)
	}
	wait := delay(code, k.waits, w.c.opts.rand.float())
	if k.failure != nil && code == seqpb.Code_CODE_BUSY {
		wait = fullRetryInterval/2 + time.Duration(w.c.opts.rand.float()*float64(fullRetryInterval/2))
	}
	k.due = now.Add(wait)
	k.waits++
}

// fullRetryInterval is the longest delay between retries to a node that has reached its limit of
// watched keys. To reduce the node's load, the client switches to this slower rate after it has
// reported the failure to the caller.
const fullRetryInterval = 2 * time.Second

// markWatched resets a key's retry and failure state. It reports whether the key had a failure.
func (k *watchedKey) markWatched() (unwatched bool) {
	k.waits, k.redirects, k.denied, k.code = 0, 0, 0, seqpb.Code_CODE_OK
	unwatched = k.failure != nil
	k.lost, k.failure, k.failureDue = time.Time{}, nil, false
	return unwatched
}

var errNoOwner = errors.New("its section has no owner yet")

var errSilent = errors.New("the node's stream has been silent for too long")
