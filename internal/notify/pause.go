package notify

import (
	"context"
	"sync"
	"time"
)

// Pause sleeps for d. It returns false if ctx ends first.
func Pause(ctx context.Context, d time.Duration) bool { return PauseUnless(ctx.Done(), d) }

// PauseUnless sleeps for d. It returns false if stop is closed first.
func PauseUnless(stop <-chan struct{}, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-stop:
		return false
	}
}

// Closed reports whether a channel is closed, without blocking. A nil channel is not. Nothing may be
// sent on the channel.
func Closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// Take acquires a slot of a buffered channel that is used as a semaphore. It returns false if the
// channel is full. To release the slot, receive from the channel.
func Take(places chan struct{}) bool {
	select {
	case places <- struct{}{}:
		return true
	default:
		return false
	}
}

// Ring signals a channel of capacity 1 without blocking. Signals that have not been received yet
// are coalesced.
func Ring(c chan struct{}) { Take(c) }

// Background runs each function in a goroutine. stop cancels their context, and waits until they have returned.
func Background(parent context.Context, work ...func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(parent)
	var running sync.WaitGroup
	for _, f := range work {
		running.Go(func() { f(ctx) })
	}
	return func() {
		cancel()
		running.Wait()
	}
}

// Parallel calls f for all items at once, and returns the results in the order of the items.
func Parallel[T, R any](items []T, f func(T) R) []R {
	results := make([]R, len(items))
	var running sync.WaitGroup
	for i, item := range items {
		running.Go(func() { results[i] = f(item) })
	}
	running.Wait()
	return results
}
