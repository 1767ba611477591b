package ids

import (
	"context"
	"sync"
	"time"
)

// reservations tracks a generator's background requests for resources, such as worker numbers or ID
// ranges. Callers that need the same resource share one request. A request outlives its callers,
// and is canceled when the generator is closed.
type reservations struct {
	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup

	mu sync.Mutex
	// The inFlight map is nil once the generator is closed.
	inFlight map[int64]*reservation
}

type reservation struct {
	done chan struct{}
	// err is set before done is closed.
	err error
}

// failureBackoff is how long the error of a failed request is cached. Without it, every ID would
// cause another request to a failing counter.
const failureBackoff = 100 * time.Millisecond

func newReservations() *reservations {
	ctx, cancel := context.WithCancel(context.Background())
	return &reservations{ctx: ctx, cancel: cancel, inFlight: map[int64]*reservation{}}
}

// begin starts reserving a resource in the background, unless a reservation for that resource is already
// in flight.
func (c *reservations) begin(thing int64, work func(context.Context) error) *reservation {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.inFlight == nil {
		closed := &reservation{done: make(chan struct{}), err: ErrClosed}
		close(closed.done)
		return closed
	}
	if cl := c.inFlight[thing]; cl != nil {
		return cl
	}
	cl := &reservation{done: make(chan struct{})}
	c.inFlight[thing] = cl
	c.wg.Go(func() {
		cl.err = work(c.ctx)
		if cl.err != nil && c.ctx.Err() != nil {
			cl.err = ErrClosed
		}
		close(cl.done)
		if cl.err != nil {
			pause(c.ctx, failureBackoff)
		}
		c.mu.Lock()
		delete(c.inFlight, thing)
		c.mu.Unlock()
	})
	return cl
}

func (c *reservations) await(ctx context.Context, thing int64, work func(context.Context) error) error {
	cl := c.begin(thing, work)
	select {
	case <-cl.done:
		return cl.err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (c *reservations) close() {
	c.mu.Lock()
	c.inFlight = nil
	c.mu.Unlock()
	c.cancel()
	c.wg.Wait()
}

func pause(ctx context.Context, d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
}
