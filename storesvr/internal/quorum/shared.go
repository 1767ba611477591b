package quorum

import "sync"

// Check is one run of a leadership check. Err is set before Done is closed.
type Check struct {
	Done chan struct{}
	Err  error
}

// Shared lets concurrent callers share a leadership check. At most one check runs at a time.
type Shared struct {
	// Run performs one check.
	Run func() error

	mu      sync.Mutex
	running bool
	// next is the check that new callers join. It has not begun.
	next *Check
}

// Join returns a check that begins after this call. A caller never gets a running check, because
// that one may rest on replies from before the call.
func (s *Shared) Join() *Check {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.next == nil {
		s.next = &Check{Done: make(chan struct{})}
	}
	if !s.running {
		s.running = true
		go s.runAll()
	}
	return s.next
}

func (s *Shared) runAll() {
	for check := s.take(); check != nil; check = s.take() {
		check.Err = s.Run()
		close(check.Done)
	}
}

// take returns the next check. If there is none, the caller must exit.
func (s *Shared) take() *Check {
	s.mu.Lock()
	defer s.mu.Unlock()
	check := s.next
	s.next = nil
	s.running = check != nil
	return check
}
