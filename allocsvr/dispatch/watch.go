package dispatch

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/keywatch"
	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

const (
	watchHeartbeat   = time.Second
	watchIntervalMax = 10 * time.Second
)

// WatchOptions sets the pace of a watch. The zero value selects the defaults.
type WatchOptions struct {
	// IntervalMs is the minimum time between updates.
	IntervalMs uint32
	// Heartbeat is the time between the heartbeats of a forwarded watch. If it is set, a watch of an
	// exact space also ends when the node loses contact with its leader. The caller thus leaves a
	// cut-off node before the node's lease expires.
	Heartbeat time.Duration
	// Handover is set if the caller of a forwarded watch moves it when a message says Leaving.
	Handover bool
	// Positions asks a forwarded watch for them. It has some only while this node's Set has all its keys, in an
	// exact space. Resume is one from an earlier stream that had these keys, or nil.
	Positions bool
	Resume    *seqpb.WatchPosition
}

var errLeaving = status.Refusef(seqpb.Code_CODE_UNAVAILABLE, "this node is stopping; watch on another node")

// Watch authorizes the request and streams the values of its keys as they change. Empty messages
// serve as heartbeats. Watch returns when the caller disconnects or loses permission, or when the
// node stays unready.
func (r *Request) Watch(opts WatchOptions, send func(*seqpb.KeyValues) error) error {
	return serveStream(r, send, func(s stream[*seqpb.KeyValues]) error {
		return r.p.serveWatch(s.ctx, r.Forwards(), func(ctx context.Context) error {
			if !r.Forwards() {
				return r.watchLocal(ctx, opts.IntervalMs, nil, s.Send)
			}
			serve := func(ctx context.Context) error { return r.watchForwarded(ctx, opts, s.Send) }
			if opts.Heartbeat > 0 && r.Items[0].Space.Exact {
				return r.p.whileInContact(ctx, serve)
			}
			return serve(ctx)
		})
	})
}

// TakeHTTPStream counts a watch against the node's limit on streams over HTTP, until release is called.
func (r *Request) TakeHTTPStream() (release func(), refusal *status.Failure) {
	account := r.p.cfg.WatchLimits.HTTPStreams.Account(r.user())
	return func() { account.Release(1) }, account.Take(1)
}

// user returns the name under which the limits on watches count the caller.
func (r *Request) user() string { return r.caller.Login.Caller().User }

func (r *Request) watchLocal(ctx context.Context, intervalMs uint32, resumable *keywatch.Resumable, send func(*seqpb.KeyValues) error) error {
	keys := make([]terms.Key, len(r.Items))
	for i := range keys {
		keys[i] = r.Items[i].Key
	}
	account := r.p.cfg.WatchLimits.Keys.Account(r.user())
	subscriber := keywatch.Subscriber{Context: ctx, Send: send, Account: account, Resumable: resumable}
	if resumable != nil && resumable.From != nil {
		subscriber.Edits, keys = resumedEdits(keys), nil
	}
	return r.p.cfg.Local.Watch(keys, intervalMs, subscriber)
}

type stream[M any] struct {
	ctx  context.Context
	r    *Request
	send func(M) error
}

func (s stream[M]) Context() context.Context { return s.ctx }

// Send records the request's metrics at the first message, so that the stream's lifetime does not
// count as latency. From then on, only the limits on watched keys apply to it.
func (s stream[M]) Send(m M) error {
	s.r.releaseKeys()
	s.r.Record(nil)
	s.r.flush()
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

// watchForwarded watches keys wherever they are served, and adds heartbeats.
func (r *Request) watchForwarded(ctx context.Context, opts WatchOptions, send func(*seqpb.KeyValues) error) error {
	var leaving <-chan struct{}
	if opts.Handover {
		var exit func()
		leaving, exit = r.p.cfg.WatchHandover.Enter()
		defer exit()
		if leaving == nil {
			return errLeaving
		}
	}
	account := r.p.cfg.WatchLimits.Forwarded.Account(r.user())
	if refusal := account.Take(len(r.Items)); refusal != nil {
		return refusal
	}
	defer account.Release(len(r.Items))
	ctx, cancel := context.WithCancel(ctx)
	var helpers sync.WaitGroup
	defer helpers.Wait()
	defer cancel()

	messages, ended := make(chan *seqpb.KeyValues), make(chan error, 1)
	post := func(m *seqpb.KeyValues) {
		select {
		case messages <- m:
		case <-ctx.Done():
		}
	}
	interval := min(time.Duration(opts.IntervalMs)*time.Millisecond, watchIntervalMax)
	helpers.Go(func() {
		ended <- r.follow(ctx, opts, func(m *seqpb.KeyValues) {
			if interval > 0 {
				m.Missed = 0 // a caller that limits the update rate expects to miss values
				defer notify.Pause(ctx, interval)
			}
			post(m)
		})
	})

	period := cmp.Or(opts.Heartbeat, watchHeartbeat)
	idle := time.NewTimer(period)
	defer idle.Stop()
	if opts.Heartbeat > 0 {
		idle.Reset(0) // The caller's timeout has been running since it began to connect.
	}
	for {
		var m *seqpb.KeyValues
		select {
		case m = <-messages:
		case <-idle.C:
			m = &seqpb.KeyValues{}
		case <-leaving:
			m, leaving = &seqpb.KeyValues{Leaving: true}, nil
		case err := <-ended:
			return ForwardedFailure(err)
		}
		if err := send(m); err != nil {
			return err
		}
		idle.Reset(period)
	}
}

// follow reports the changes of the keys until ctx ends. Keys of ordinary spaces use the remote
// backend even if this node owns them, so that the watch continues when they move.
func (r *Request) follow(ctx context.Context, opts WatchOptions, report func(*seqpb.KeyValues)) error {
	if r.p.cfg.Local != nil && r.Items[0].Space.Exact {
		report = onlyNews(len(r.Items), report)
		r.watchExact(ctx, opts, report)
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	return r.remote().Watch(access.WithWatcher(ctx, r.user()), r.Items, report)
}

// onlyNews drops the values that a restarted watch repeats. A key that has failed is reported again
// when it recovers, even if its value is the same.
func onlyNews(keys int, report func(*seqpb.KeyValues)) func(*seqpb.KeyValues) {
	next := make([]uint64, keys) // the lowest value of each key that is news
	return func(m *seqpb.KeyValues) {
		news := &seqpb.KeyValues{Failures: m.Failures, Missed: m.Missed, Position: m.Position}
		for j, i := range m.Index {
			if m.Current[j] >= next[i] {
				next[i] = m.Current[j] + 1
				news.Index, news.Current = append(news.Index, i), append(news.Current, m.Current[j])
			}
		}
		for _, f := range m.Failures {
			next[f.Index] = 0
		}
		if len(news.Index)+len(news.Failures) > 0 || news.Position != nil {
			report(news)
		}
	}
}
