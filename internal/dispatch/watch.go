package dispatch

import (
	"context"
	"errors"
	"time"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

const (
	watchedMax       = 1 << 20
	watchHeartbeat   = time.Second
	watchIntervalMax = 10 * time.Second
)

// Watch authorizes the request and streams the values of its keys as they change. Empty messages
// serve as heartbeats. Watch returns when the caller disconnects or loses permission.
func (r *Request) Watch(intervalMs uint32, send func(*seqpb.KeyValues) error) error {
	return serveStream(r, send, func(s stream[*seqpb.KeyValues]) error {
		if !r.Forwards() {
			return r.p.cfg.Local.Watch(r, intervalMs, s)
		}
		return r.watchRemote(min(time.Duration(intervalMs)*time.Millisecond, watchIntervalMax), s)
	})
}

type stream[M any] struct {
	ctx  context.Context
	r    *Request
	send func(M) error
}

func (s stream[M]) Context() context.Context { return s.ctx }

// Send records the request's metrics at the first message, so that the stream's lifetime does not
// count as latency.
func (s stream[M]) Send(m M) error {
	s.r.Record(nil)
	s.r.tally.flush(s.r.p.cfg.Metrics, s.r.caller.Protocol)
	return s.send(m)
}

func serveStream[M any](r *Request, send func(M) error, serve func(stream[M]) error) (err error) {
	if err := r.Admit(); err != nil {
		return err
	}
	// Copy the items, so that a long-lived stream does not keep large pooled buffers alive.
	r.Items, r.names, r.Scratch = append([]Item(nil), r.Items...), nil, nil
	for i := range r.Items {
		r.Items[i].Name = append([]byte(nil), r.Items[i].Name...)
	}
	ctx, release := r.caller.Login.Hold(r.Context(), r.stillAllowed)
	defer release()
	if err = ctx.Err(); err == nil {
		err = serve(stream[M]{ctx, r, send})
	}
	if denied, ok := errors.AsType[*access.DeniedError](context.Cause(ctx)); ok {
		return denied
	}
	if ctx.Err() != nil {
		r.Record(nil) // A client disconnect is the normal end of a stream.
	}
	return err
}

// watchRemote watches keys through the remote backend. Local keys use it too, so that the watch
// continues if they move to another node.
func (r *Request) watchRemote(interval time.Duration, s stream[*seqpb.KeyValues]) error {
	n := int64(len(r.Items))
	defer r.p.watched.Add(-n)
	if r.p.watched.Add(n) > watchedMax {
		return status.Refusef(seqpb.Code_CODE_BUSY, "this node watches at most %d keys: watch fewer, or use another node", watchedMax)
	}
	ctx, cancel := context.WithCancel(s.ctx)
	changes, done := make(chan *seqpb.KeyValues), make(chan struct{})
	var err error
	go func() {
		defer close(done)
		err = r.remote().Watch(ctx, r.Items, func(m *seqpb.KeyValues) {
			if interval > 0 {
				m.Missed = 0 // a caller that limits the update rate expects to miss values
				defer notify.Pause(ctx, interval)
			}
			select {
			case changes <- m:
			case <-ctx.Done():
			}
		})
	}()
	defer func() { cancel(); <-done }()
	heartbeat := time.NewTicker(watchHeartbeat)
	defer heartbeat.Stop()
	for {
		m := &seqpb.KeyValues{}
		select {
		case m = <-changes:
		case <-heartbeat.C:
		case <-done:
			return ForwardedFailure(err)
		}
		if err := s.Send(m); err != nil {
			return err
		}
		heartbeat.Reset(watchHeartbeat)
	}
}
