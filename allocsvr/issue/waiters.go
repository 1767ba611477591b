package issue

import (
	"slices"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/internal/notify"
)

const (
	// waitersLinger is how long the background goroutine keeps running without requests.
	waitersLinger = time.Second
	// checkDelayPerRequest times the number of waiting requests is the minimum delay between deadline
	// checks. It limits the CPU that those checks use under load.
	checkDelayPerRequest = 2 * time.Microsecond
)

// waiters holds all parked allocations. One goroutine steps them after each commit, on news, and
// when one of their times has come. A commit thus wakes one goroutine, however many callers share it.
type waiters struct {
	s *Issuer
	// wake, of capacity 1, makes the goroutine step all requests now.
	wake chan struct{}

	mu      sync.Mutex
	arrived []*Cold
	running bool
	// wakeAt is when the sleeping goroutine will wake up, or zero while it is working.
	wakeAt time.Time
}

func (w *waiters) poke() { notify.Ring(w.wake) }

// add registers a waiting request. It wakes the goroutine only if that could otherwise sleep too
// long: past the request's time, or through an event that came before the request arrived here.
func (w *waiters) add(c *Cold) {
	at := c.wakeAt(time.Now())
	w.mu.Lock()
	defer w.mu.Unlock()
	w.arrived = append(w.arrived, c)
	switch {
	case !w.running:
		w.running = true
		go w.run()
	case w.wakeAt.IsZero(), at.Before(w.wakeAt), notify.Closed(c.news), notify.Closed(c.settled):
		w.poke()
	}
}

func (w *waiters) run() {
	var all []*Cold
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	lastBusy := time.Now()
	for {
		// Get the channels before stepping the requests, so that no event is missed.
		committed := w.s.cfg.Settled()
		news := w.s.cfg.News()
		now := time.Now()

		w.mu.Lock()
		all = append(all, w.arrived...)
		w.arrived = nil
		w.wakeAt = time.Time{}
		idle := len(all) == 0 && (now.Sub(lastBusy) >= waitersLinger || w.s.stopping())
		w.running = !idle
		w.mu.Unlock()
		if idle {
			return
		}

		if len(all) > 0 {
			lastBusy = now
		}
		all = slices.DeleteFunc(all, func(c *Cold) bool { return c.resume(now, news) })
		next := lastBusy.Add(waitersLinger)
		for _, c := range all {
			if at := c.wakeAt(now); at.Before(next) {
				next = at
			}
		}
		if !next.After(now) {
			continue
		}

		w.mu.Lock()
		w.wakeAt = next
		w.mu.Unlock()
		timer.Reset(max(time.Until(next), time.Duration(len(all))*checkDelayPerRequest))
		w.s.sleep(timer, w.wake, news, committed)
	}
}
