package dispatch

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

const (
	// A watch ends when its node has been unready for unreadyMax. That is longer than
	// watchHeartbeat, so that an HTTP stream begins before it ends: EventSource reconnects after the
	// end of a stream, but not after an error status. It is also longer than an election.
	unreadyMax  = 1500 * time.Millisecond
	unreadyPoll = 250 * time.Millisecond
	// checkTimeoutMin gives the last check a chance, also if this process has just been paused.
	checkTimeoutMin = 100 * time.Millisecond
)

// serveWatch counts a stream while serve runs, and ends it if the node stays unready.
func (p *Pipeline) serveWatch(ctx context.Context, forwarded bool, serve func(context.Context) error) error {
	p.cfg.WatchLimits.Streams.Add(1)
	defer p.cfg.WatchLimits.Streams.Add(-1)
	if p.cfg.Ready == nil {
		return serve(ctx)
	}
	if forwarded {
		return p.readiness.while(ctx, p.checkReady, serve)
	}
	return p.localReadiness.while(ctx, p.checkLocallyReady, serve)
}

// checkLocallyReady lets a stopping node watch each of its own keys until it has released it. No other node could.
func (p *Pipeline) checkLocallyReady(ctx context.Context) error {
	if p.cfg.WatchHandover.Begun() {
		return nil
	}
	return p.checkReady(ctx)
}

func (p *Pipeline) checkReady(context.Context) error {
	if err := p.cfg.Ready(); err != nil {
		return fmt.Errorf("this node is %w", err)
	}
	return nil
}

// whileInContact ends a stream if the node stays out of contact with its own leader. A backlog of reads
// and the loss of another Set do not count, because no other node would serve the stream better.
func (p *Pipeline) whileInContact(ctx context.Context, serve func(context.Context) error) error {
	if p.cfg.ReachLeader == nil {
		return serve(ctx)
	}
	return p.contact.while(ctx, p.checkContact, serve)
}

func (p *Pipeline) checkContact(ctx context.Context) error {
	if err := p.cfg.ReachLeader(ctx); err != nil {
		return fmt.Errorf("this node cannot reach the leader of its stores: %w", err)
	}
	return nil
}

// A condition is something that watches need of their node. They share one timer to check it, which runs
// only while there are any.
type condition struct {
	mu      sync.Mutex
	watches map[*openWatch]struct{}
	timer   *time.Timer
	lastMet time.Time
}

type openWatch struct {
	began time.Time
	end   context.CancelCauseFunc
}

// while runs serve, and ends it once check has not succeeded for unreadyMax. All calls pass the same check.
func (c *condition) while(ctx context.Context, check, serve func(context.Context) error) error {
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	w := &openWatch{time.Now(), end}
	c.add(w, check)
	defer c.remove(w)
	err := serve(ctx)
	if why, ok := errors.AsType[*status.Failure](context.Cause(ctx)); ok {
		return why
	}
	return err
}

func (c *condition) add(w *openWatch, check func(context.Context) error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.timer == nil {
		c.watches = map[*openWatch]struct{}{}
		c.timer = time.AfterFunc(unreadyPoll, func() { c.poll(check) })
	} else if len(c.watches) == 0 {
		c.timer.Reset(unreadyPoll)
	}
	c.watches[w] = struct{}{}
}

func (c *condition) remove(w *openWatch) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.watches, w)
	if len(c.watches) == 0 {
		c.timer.Stop()
	}
}

// timeLeft returns how long a watch outlasts failing checks. The caller must hold c.mu.
func (c *condition) timeLeft(w *openWatch) time.Duration {
	return unreadyMax - min(time.Since(c.lastMet), time.Since(w.began))
}

// checkTimeout lets a check run until the first watch must end.
func (c *condition) checkTimeout() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	timeout := unreadyMax
	for w := range c.watches {
		timeout = min(timeout, c.timeLeft(w))
	}
	return max(timeout, checkTimeoutMin)
}

func (c *condition) poll(check func(context.Context) error) {
	ctx, cancel := context.WithTimeout(context.Background(), c.checkTimeout())
	defer cancel()
	err := check(ctx)

	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.watches) == 0 {
		return
	}
	if err == nil {
		c.lastMet = time.Now()
		c.timer.Reset(unreadyPoll)
		return
	}
	next := unreadyPoll
	why := status.Refusef(seqpb.Code_CODE_UNAVAILABLE, "%v; watch on another node", err)
	for w := range c.watches {
		if left := c.timeLeft(w); left > 0 {
			next = min(next, left)
		} else {
			w.end(why)
		}
	}
	c.timer.Reset(next)
}
