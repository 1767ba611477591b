package notify

import "sync"

// Failure holds an error that can be set only once.
type Failure struct {
	mu  sync.Mutex
	err error
	c   chan struct{}
}

// NewFailure returns a Failure that is not set.
func NewFailure() *Failure { return &Failure{c: make(chan struct{})} }

// Set records err, unless an error is already set.
func (f *Failure) Set(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.err == nil {
		f.err = err
		close(f.c)
	}
}

// Err returns the recorded error, or nil.
func (f *Failure) Err() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.err
}

// Done returns a channel that is closed when Set records an error.
func (f *Failure) Done() <-chan struct{} { return f.c }
