package dispatch

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

const (
	// A watch ends when its node has been unready for unreadyMax. That is longer than
	// watchHeartbeat, so that an HTTP stream begins before it ends: EventSource reconnects after the
	// end of a stream, but not after an error status.
	unreadyMax  = 1500 * time.Millisecond
	unreadyPoll = 250 * time.Millisecond
)

// readiness ends the watches of a node that stays unready. They share one timer, which runs only while
// there are any.
type readiness struct {
	mu        sync.Mutex
	watches   map[*openWatch]struct{}
	timer     *time.Timer
	lastReady time.Time
}

type openWatch struct {
	began time.Time
	end   context.CancelCauseFunc
}

// serveWatch counts a stream while serve runs, and ends it if the node stays unready.
func (p *Pipeline) serveWatch(ctx context.Context, serve func(context.Context) error) error {
	p.cfg.WatchLimits.Streams.Add(1)
	defer p.cfg.WatchLimits.Streams.Add(-1)
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	if p.cfg.Ready != nil {
		w := &openWatch{time.Now(), end}
		p.readiness.add(w, p.cfg.Ready)
		defer p.readiness.remove(w)
	}
	err := serve(ctx)
	if why, ok := errors.AsType[*status.Failure](context.Cause(ctx)); ok {
		return why
	}
	return err
}

func (r *readiness) add(w *openWatch, ready func() error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.timer == nil {
		r.watches = map[*openWatch]struct{}{}
		r.timer = time.AfterFunc(unreadyPoll, func() { r.check(ready()) })
	} else if len(r.watches) == 0 {
		r.timer.Reset(unreadyPoll)
	}
	r.watches[w] = struct{}{}
}

func (r *readiness) remove(w *openWatch) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.watches, w)
	if len(r.watches) == 0 {
		r.timer.Stop()
	}
}

func (r *readiness) check(unready error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.watches) > 0 {
		r.timer.Reset(unreadyPoll)
	}
	if unready == nil {
		r.lastReady = time.Now()
	}
	if time.Since(r.lastReady) < unreadyMax {
		return
	}
	why := status.Refusef(seqpb.Code_CODE_UNAVAILABLE, "this node is %v; watch on another node", unready)
	for w := range r.watches {
		if time.Since(w.began) >= unreadyMax {
			w.end(why)
		}
	}
}
