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
	// passPerRequest times the number of waiting requests is the minimum delay between deadline
	// checks. It limits the CPU that those checks use under load.
	passPerRequest = 2 * time.Microsecond
)

// waiters holds all waiting allocations. One goroutine checks them after each commit, after each
// change of sections or ranges, and when one of their deadlines passes.
type waiters struct {
	s *Issuer
	// The wake channel, of capacity 1, forces an immediate check of all requests.
	wake chan struct{}

	mu      sync.Mutex
	arrived []*Cold
	running bool
	// wakeAt is when the sleeping goroutine will wake up, or zero while it is working.
	wakeAt time.Time
}

// signals returns two channels. The first is closed at the next change of sections, routes or the
// lease, and the second after the next commit.
func (s *Issuer) signals() (news, settled <-chan struct{}) {
	if s.cfg.Settled != nil {
		settled = s.cfg.Settled()
	}
	return s.cfg.News(), settled
}

func (w *waiters) poke() { notify.Ring(w.wake) }

// add registers a waiting request. It wakes the goroutine only if it would otherwise sleep too
// long.
func (w *waiters) add(c *Cold) {
	at, news, settled := c.wakeAt(time.Now()), c.news, c.settled
	w.mu.Lock()
	defer w.mu.Unlock()
	w.arrived = append(w.arrived, c)
	switch {
	case !w.running:
		w.running = true
		go w.run()
	case w.wakeAt.IsZero() || at.Before(w.wakeAt) || closed(news) || closed(settled):
		w.poke()
	}
}

func (w *waiters) run() {
	var all []*Cold
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for busy := time.Now(); ; {
		news, settled := w.s.signals() // Get the channels before checking the requests, so that no change is missed.
		now := time.Now()
		w.mu.Lock()
		all, w.arrived, w.wakeAt = append(all, w.arrived...), nil, time.Time{}
		idle := len(all) == 0 && (now.Sub(busy) >= waitersLinger || w.s.stopping())
		w.running = !idle
		w.mu.Unlock()
		if idle {
			return
		}
		if len(all) > 0 {
			busy = now
		}
		all = slices.DeleteFunc(all, func(c *Cold) bool { return c.step(now, news, settled) })
		next := busy.Add(waitersLinger)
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
		timer.Reset(max(time.Until(next), time.Duration(len(all))*passPerRequest))
		select {
		case <-w.wake:
		case <-settled:
		case <-news:
		case <-timer.C:
		case <-w.s.cfg.Stopping:
		}
	}
}
