package redis

import (
	"context"
	"errors"
	"math"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr"
	"github.com/seqsvr/seqsvr/internal/dispatch"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// Local is the AllocSvr of this process.
type Local interface {
	// AllocReady and CurrentReady serve the requests that can complete without blocking.
	AllocReady(asks []allocsvr.Ask) (waiting int)
	AllocEach(ctx context.Context, asks []allocsvr.Ask, wait time.Duration)
	CurrentReady(reads []allocsvr.Read) (waiting int)
	CurrentEach(ctx context.Context, reads []allocsvr.Read, wait time.Duration)
}

// Forward sends requests to the node that owns a key. While keys are migrating from a Redis server
// (see access.Cutover), it sends each request to whichever side holds the key.
type Forward interface {
	// Alloc allocates N consecutive numbers for each call and sets Value to the last one. Calls on
	// the same key run in order.
	Alloc(ctx context.Context, calls []Call)
	Current(ctx context.Context, calls []Call)
	// Advance durably increases counters. It never decreases one.
	Advance(ctx context.Context, to []Advance)
}

// Call is one key of a forwarded command. The caller sets Space, Key and N, and gets the result in
// Value and Err.
type Call struct {
	Space, Key string
	N          uint32
	Value      int64
	Err        error
}

// Advance is a request to increase a counter to the positive value in To. If IfNone is set, it
// applies only to a counter that has no value yet. That check is atomic with the update.
type Advance struct {
	Space, Key string
	To         int64
	IfNone     bool
	// Value is the counter's value after the request, and Raised reports whether the request
	// increased it.
	Value  int64
	Raised bool
	Err    error
}

// pipelineOf builds a dispatch.Pipeline with no key or count limits. Config.Local and
// Config.Forward enforce those limits.
func pipelineOf(cfg *Config) *dispatch.Pipeline {
	return dispatch.New(dispatch.Config{
		Local: localAdapter{local: cfg.Local}, Cutover: forwardAdapter{forward: cfg.Forward}, Guard: cfg.Guard,
		MaxKeys: math.MaxInt, MaxCount: math.MaxUint32, MaxWait: cfg.CallTimeout,
	})
}

// These adapters implement only the operations that Redis commands use. Their embedded interfaces
// are nil.
type (
	localAdapter struct {
		dispatch.Local
		local Local
	}
	forwardAdapter struct {
		dispatch.Remote
		forward Forward
	}
)

var askPool, readPool sync.Pool

func (a localAdapter) Alloc(r *dispatch.Request) error {
	runPending(r, &askPool, a.local.AllocReady, a.local.AllocEach,
		func(it *dispatch.Item) allocsvr.Ask { return allocsvr.Ask{Key: it.Key, N: it.N} },
		func(ask *allocsvr.Ask) allocsvr.Read {
			return allocsvr.Read{Value: ask.Prev() + terms.Seq(ask.Count), Err: ask.Err}
		})
	return nil
}

func (a localAdapter) Current(r *dispatch.Request) error {
	runPending(r, &readPool, a.local.CurrentReady, a.local.CurrentEach,
		func(it *dispatch.Item) allocsvr.Read { return allocsvr.Read{Key: it.Key} },
		func(read *allocsvr.Read) allocsvr.Read { return *read })
	return nil
}

// Advance leaves the request unanswered, which makes the pipeline forward it.
func (localAdapter) Advance(*dispatch.Request) error { return nil }

func runPending[T any](r *dispatch.Request, pool *sync.Pool, ready func([]T) int, each func(context.Context, []T, time.Duration),
	convert func(*dispatch.Item) T, result func(*T) allocsvr.Read,
) {
	buf, _ := pool.Get().(*[]T)
	if buf == nil {
		buf = new([]T)
	}
	defer pool.Put(buf)
	list := (*buf)[:0]
	for i := range r.Items {
		if r.Items[i].Pending() {
			list = append(list, convert(&r.Items[i]))
		}
	}
	switch *buf = list; {
	case len(list) == 0:
	case r.CanWait():
		each(r.Context(), list, r.Timeout)
	default:
		ready(list)
	}
	for i := range r.Items {
		if it := &r.Items[i]; it.Pending() {
			if res := result(&list[0]); !errors.Is(res.Err, allocsvr.ErrWouldWait) {
				it.Value, it.Presence = res.Value, res.Presence
				it.Finish(res.Err)
			}
			list = list[1:]
		}
	}
}

func (a forwardAdapter) Alloc(ctx context.Context, items []*dispatch.Item) error {
	forwardCalls(ctx, a.forward.Alloc, items)
	return nil
}

func (a forwardAdapter) Current(ctx context.Context, items []*dispatch.Item) error {
	forwardCalls(ctx, a.forward.Current, items)
	return nil
}

func forwardCalls(ctx context.Context, to func(context.Context, []Call), items []*dispatch.Item) {
	calls := make([]Call, len(items))
	for i, it := range items {
		calls[i] = Call{Space: it.Space.Name, Key: it.Text(), N: it.N}
	}
	to(ctx, calls)
	for i, it := range items {
		it.Value, it.Err = terms.Seq(calls[i].Value), calls[i].Err
	}
}

// Advance forwards each item to its owner. It reads the counters first, because the reply needs
// their previous values. An item whose target value is 0 is only read.
func (a forwardAdapter) Advance(ctx context.Context, items []*dispatch.Item) error {
	forwardCalls(ctx, a.forward.Current, items)
	for _, it := range items {
		if it.Before, it.Presence = it.Value, 0; it.Err != nil || it.To == 0 {
			continue
		}
		to := []Advance{{Space: it.Space.Name, Key: it.Text(), To: int64(it.To), IfNone: it.IfNone}}
		a.forward.Advance(ctx, to)
		if it.Value, it.Err = terms.Seq(to[0].Value), to[0].Err; !to[0].Raised {
			it.Before = it.Value
		}
	}
	return nil
}
