package notify

import "context"

// Failure holds an error that can be set only once.
type Failure struct {
	ctx context.Context
	set context.CancelCauseFunc
}

// NewFailure returns a Failure that is not set.
func NewFailure() *Failure {
	ctx, set := context.WithCancelCause(context.Background())
	return &Failure{ctx, set}
}

// Set records err, which must not be nil, unless an error is already set.
func (f *Failure) Set(err error) { f.set(err) }

// Err returns the recorded error, or nil.
func (f *Failure) Err() error { return context.Cause(f.ctx) }

// Done returns a channel that is closed when Set records an error.
func (f *Failure) Done() <-chan struct{} { return f.ctx.Done() }
