package storetest

import (
	"context"
	"io"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/internal/notify"
)

// pipe is one direction of a stream. It delivers messages in order, each after its own delay.
type pipe[T any] struct {
	mu     sync.Mutex
	queue  []timed[T]
	closed bool
	change *notify.Signal
}

type timed[T any] struct {
	v  T
	at time.Time
}

func newPipe[T any]() *pipe[T] { return &pipe[T]{change: notify.NewSignal()} }

func (p *pipe[T]) put(v T, delay time.Duration) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return io.EOF
	}
	p.queue = append(p.queue, timed[T]{v, time.Now().Add(delay)})
	p.change.Give()
	return nil
}

// close ends the pipe. Its reader gets io.EOF after the queued messages.
func (p *pipe[T]) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	p.change.Give()
}

func (p *pipe[T]) get(ctx context.Context) (none T, _ error) {
	for {
		p.mu.Lock()
		queue, closed, change := p.queue, p.closed, p.change.Wait()
		p.queue = queue[min(1, len(queue)):]
		p.mu.Unlock()
		if len(queue) > 0 {
			if wait := time.Until(queue[0].at); wait > 0 && !notify.Pause(ctx, wait) {
				return none, ctx.Err()
			}
			return queue[0].v, nil
		}
		if closed {
			return none, io.EOF
		}
		select {
		case <-ctx.Done():
			return none, ctx.Err()
		case <-change:
		}
	}
}
