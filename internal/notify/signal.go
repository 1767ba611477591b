package notify

import "sync"

// Signal is a reusable broadcast. To avoid missing a wakeup, a waiter must call Wait before it
// checks its condition.
type Signal struct {
	mu sync.Mutex
	c  chan struct{}
}

// NewSignal makes a Signal.
func NewSignal() *Signal { return &Signal{c: make(chan struct{})} }

// Wait returns a channel that is closed by the next call to Give.
func (s *Signal) Wait() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.c
}

// Until calls done at once and after each Give, until it returns true. It returns false if stop is closed first.
func (s *Signal) Until(stop <-chan struct{}, done func() bool) bool {
	for given := s.Wait(); !done(); given = s.Wait() {
		select {
		case <-given:
		case <-stop:
			return false
		}
	}
	return true
}

// Give wakes all current waiters.
func (s *Signal) Give() {
	s.mu.Lock()
	defer s.mu.Unlock()
	close(s.c)
	s.c = make(chan struct{})
}
