package client

import (
	"context"
	"maps"
	"slices"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// KeyNews is one update from a KeyWatch or from WatchKeys.
type KeyNews struct {
	// Readings holds the newest values. Each key appears at most once, and its value never
	// decreases between updates, unless a restore has lowered the counter.
	Readings []Reading
	// Missed is set if intermediate values may have been skipped. This happens when a key changes faster
	// than the node can send updates or the caller can handle them.
	Missed bool
	// Unwatched lists the keys that the client has failed to watch for longer than the timeout set
	// by WithBudget. Each failure is reported once, and the client keeps retrying. When a key
	// recovers, it appears in Readings again, even if its value has not changed.
	Unwatched []KeyFailure
	// Refused lists the keys that have left a KeyWatch, because the cluster refuses them for good. The
	// usual reason is that the user may not read them.
	Refused []KeyFailure
}

// KeyFailure is the reason why a key is not being watched. Err is an *Error.
type KeyFailure struct {
	Key Key
	Err error
}

// KeyWatch follows a changing set of keys, such as those of a gateway's connected users. It is safe for
// concurrent use.
//
// Next reports each key's current number, and then higher ones. The first includes every allocation that
// returned before Add was called. Later ones may be a few milliseconds old. The watch continues when a
// key changes owner or a node fails, without missing the key's latest value.
//
// All watches of a Client share one stream to each node and space. An idle key costs only memory, and the
// cost of Add and Remove does not depend on the number of keys.
type KeyWatch struct {
	hub *watchHub
	// user is set if a node forwards this watch for a user.
	user string
	// news signals that Next has something to return. closed is closed by Close.
	news, closed chan struct{}

	// hub.mu guards these fields. keys is nil once the watch is closed.
	keys map[Key]*watchedKey
	// due lists the keys that have something to report.
	due    []*watchedKey
	missed bool
}

// watchedKey is one key of one KeyWatch. watchHub.mu guards it.
type watchedKey struct {
	watch *KeyWatch
	key   Key
	id    terms.Key
	space *terms.Space
	value int64
	// stream is nil while the key is on its way to a node. index is its number in the stream.
	stream *keyStream
	index  uint32
	// retry is the last failure, and is nil once a value has arrived after it.
	retry *watchRetry
	// prevInSlot and nextInSlot belong to watchHub.byID.
	prevInSlot, nextInSlot *watchedKey

	// covered is set if the position of the key's stream holds for it.
	covered       bool
	seen, removed bool
	// unwatched is set from a failure that outlasts the default timeout until the next value.
	unwatched bool
	// listed is set while the key is in KeyWatch.due, and the others say what is to be reported.
	listed, valueDue, failureDue bool
}

// nextKeysMax limits the keys of one update, so that collecting them does not hold up other watches.
const nextKeysMax = 16 << 10

// watchClosedError matches ErrClosed, but does not say that the client is closed.
type watchClosedError struct{}

func (watchClosedError) Error() string { return "the watch is closed" }
func (watchClosedError) Unwrap() error { return errClientClosed }

var (
	errClientClosed error = &Error{Kind: KindUnavailable, Err: ErrClosed, reads: true}
	errWatchClosed  error = watchClosedError{}
)

// NewWatch returns a watch without keys. The caller must close it.
func (c *Client) NewWatch() *KeyWatch {
	return &KeyWatch{hub: c.watches, news: make(chan struct{}, 1), closed: make(chan struct{}), keys: map[Key]*watchedKey{}}
}

// Add starts to watch keys, and does not wait for the cluster. It ignores those that are already watched.
// If a key is invalid, it adds none. Keys are compared as they are written, so UID(1) and In("uid", "1")
// are reported, and must be removed, separately.
func (w *KeyWatch) Add(keys ...Key) error {
	c := w.hub.c
	if err := c.enter(); err != nil {
		return asReadError(err)
	}
	defer c.leave()
	t := c.routes.hub.Load()
	added := make([]*watchedKey, len(keys))
	for i, key := range keys {
		id, space, err := c.routes.identity.resolve(t, &key)
		if err != nil {
			return asReadError(err)
		}
		added[i] = &watchedKey{watch: w, key: key, id: id, space: space}
	}
	open := true
	inSteps(w.hub, added, func(k *watchedKey) {
		open = w.keys != nil
		if open && w.keys[k.key] == nil {
			w.keys[k.key] = k
			w.hub.place(k)
		}
	})
	if !open {
		return errWatchClosed
	}
	return nil
}

// Remove stops watching keys, and discards their unread updates.
func (w *KeyWatch) Remove(keys ...Key) {
	inSteps(w.hub, keys, func(key Key) {
		if k := w.keys[key]; k != nil {
			delete(w.keys, key)
			w.hub.remove(k)
		}
	})
}

// Close ends the watch. A waiting Next returns ErrClosed.
func (w *KeyWatch) Close() {
	w.hub.mu.Lock()
	keys := w.keys
	w.keys, w.due = nil, nil
	w.hub.mu.Unlock()
	if keys == nil {
		return
	}
	close(w.closed)
	inSteps(w.hub, slices.Collect(maps.Values(keys)), w.hub.remove)
}

// Next waits for an update. Updates are not queued: a slow caller gets each key's newest value, and delays
// no other watch. Next fails if ctx ends, with ErrClosed if the watch or the client is closed, and with
// ErrWrongCluster as calls do.
//
// If a key cannot be watched within the timeout set by WithBudget, it is reported in KeyNews.Unwatched.
// The other keys are unaffected. ErrBusy means that the node has reached its limit of watched keys, or
// the user's share of it. In that case, watch fewer keys or add nodes.
func (w *KeyWatch) Next(ctx context.Context) (KeyNews, error) {
	for {
		if err := ctx.Err(); err != nil {
			return KeyNews{}, err
		}
		if w.hub.c.base.Err() != nil {
			return KeyNews{}, errClientClosed
		}
		voted := w.hub.c.routes.setLost.Wait()
		if err := w.hub.c.Err(); err != nil {
			return KeyNews{}, asReadError(err)
		}
		if n := w.collect(); len(n.Readings)+len(n.Unwatched)+len(n.Refused) > 0 {
			return n, nil
		}
		select {
		case <-w.news:
		case <-voted:
		case <-ctx.Done():
		case <-w.hub.c.base.Done():
		case <-w.closed:
			return KeyNews{}, errWatchClosed
		}
	}
}

func (w *KeyWatch) collect() (n KeyNews) {
	w.hub.mu.Lock()
	defer w.hub.mu.Unlock()
	due := w.due[:min(len(w.due), nextKeysMax)]
	w.due = w.due[len(due):]
	if len(w.due) > 0 {
		notify.Ring(w.news)
	} else {
		w.due = nil
	}
	for _, k := range due {
		if k.removed {
			continue
		}
		if k.valueDue {
			n.Readings = append(n.Readings, Reading{Key: k.key, Current: k.value})
		}
		switch {
		case k.failureDue && k.retry.permanent:
			n.Refused = append(n.Refused, k.retry.failureOf(k))
			delete(w.keys, k.key)
			w.hub.remove(k)
		case k.failureDue:
			n.Unwatched = append(n.Unwatched, k.retry.failureOf(k))
		}
		k.listed, k.valueDue, k.failureDue = false, false, false
	}
	if len(n.Readings) > 0 {
		n.Missed, w.missed = w.missed, false
	}
	return n
}

// report wakes Next for a key. The caller must hold the hub's lock.
func (k *watchedKey) report() {
	w := k.watch
	if k.listed || w.keys == nil {
		return
	}
	k.listed = true
	w.dropRemoved()
	w.due = append(w.due, k)
	notify.Ring(w.news)
}

// dropRemoved keeps keys that come and go from piling up while nobody calls Next.
func (w *KeyWatch) dropRemoved() {
	if len(w.due) > 2*len(w.keys)+nextKeysMax {
		w.due = withoutRemoved(w.due)
	}
}

// receive takes a value from a node. The caller must hold the hub's lock.
func (k *watchedKey) receive(value int64, missed bool) {
	recovered := k.unwatched
	k.retry, k.unwatched, k.failureDue = nil, false, false
	if k.seen && value <= k.value && !recovered {
		return
	}
	k.watch.missed = k.watch.missed || missed || k.valueDue
	k.value, k.seen, k.valueDue = max(k.value, value), true, true
	k.report()
}

// WatchKeys calls f with the current number of each key, and then with the newest numbers whenever keys
// change. It is a KeyWatch with fixed keys, and makes the same promises. It returns when ctx ends, the
// client is closed, or a key is invalid or refused.
//
// f is not called concurrently. Updates are not queued while f runs: the next call gets the newest
// values, with KeyNews.Missed set.
func (c *Client) WatchKeys(ctx context.Context, keys []Key, f func(KeyNews)) error {
	w := c.NewWatch()
	defer w.Close()
	w.user = access.WatcherOf(ctx)
	if err := w.Add(keys...); err != nil {
		return err
	}
	for {
		n, err := w.Next(ctx)
		if err != nil {
			return err
		}
		if len(n.Refused) > 0 {
			return n.Refused[0].Err
		}
		f(n)
	}
}
