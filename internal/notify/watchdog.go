package notify

import (
	"context"
	"errors"
	"sync/atomic"
	"time"
)

// This file limits how long work may go on without progress. It suits work whose duration
// depends on the amount of data, for which any fixed limit is either too short or too long.

// pollInterval is how often FollowWatchdog looks for progress.
const pollInterval = 20 * time.Millisecond

type watchdog struct {
	context.Context
	limit  time.Duration
	timer  *time.Timer
	expiry atomic.Pointer[time.Time]
	outer  *watchdog
}

type contextKey struct{}

// WithWatchdog is like context.WithTimeout, but the time starts again whenever [FollowWatchdog] sees progress.
// The context therefore has no deadline of its own.
func WithWatchdog(parent context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(parent)
	w := &watchdog{Context: ctx, limit: limit, outer: innermost(parent)}
	w.timer = time.AfterFunc(limit, func() { cancel(context.DeadlineExceeded) })
	w.restart()
	return w, func() {
		w.timer.Stop()
		cancel(nil)
	}
}

func (w *watchdog) restart() {
	w.expiry.Store(new(time.Now().Add(w.limit)))
	w.timer.Reset(w.limit)
}

func (w *watchdog) Err() error {
	err := w.Context.Err()
	if err != nil && errors.Is(context.Cause(w.Context), context.DeadlineExceeded) {
		return context.DeadlineExceeded
	}
	return err
}

func (w *watchdog) Value(key any) any {
	if key == (contextKey{}) {
		return w
	}
	return w.Context.Value(key)
}

func innermost(ctx context.Context) *watchdog {
	w, _ := ctx.Value(contextKey{}).(*watchdog)
	return w
}

// WatchdogLeft returns the time until the innermost WithWatchdog in ctx ends if there is no further progress.
// It returns false if ctx has none.
func WatchdogLeft(ctx context.Context) (time.Duration, bool) {
	if w := innermost(ctx); w != nil {
		return time.Until(*w.expiry.Load()), true
	}
	return 0, false
}

// FollowWatchdog restarts the time of every WithWatchdog in ctx whenever done returns more than ever before.
// Work that is undone and repeated is thus no progress. FollowWatchdog returns when ctx ends.
func FollowWatchdog(ctx context.Context, done func() uint64) {
	for most := done(); Pause(ctx, pollInterval); {
		now := done()
		if now <= most {
			continue
		}
		most = now
		for w := innermost(ctx); w != nil; w = w.outer {
			w.restart()
		}
	}
}
