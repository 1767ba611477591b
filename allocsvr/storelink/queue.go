package storelink

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

var (
	// ErrFull refuses an item: the queue holds as much as it may. The StoreSvr
	// group is slower than the demand for cold keys; back off and retry.
	ErrFull = errors.New("reservation queue is full")
	// ErrClosed settles the items of a queue that was closed.
	ErrClosed = errors.New("reservation queue is closed")
)

// Lane says who is waiting for an item.
type Lane uint8

const (
	// Urgent: a caller waits.
	Urgent Lane = iota
	// HandBack: a section waits to change its owner. Never refused as full.
	HandBack
	// Prefetch: nobody waits yet.
	Prefetch
	lanes
)

// Item is one operation to be carried out.
type Item interface {
	// Fill writes the operation as it is wanted now. False: it is no longer
	// wanted; the item is settled with ErrMoot and not sent. It is called from
	// the queue's goroutine and must not block.
	Fill(op *state.Op) bool
	// Done settles the item. With err nil, res is what the state machine
	// answered. It is called from the queue's goroutine (from Submit's caller
	// never) and must not block; it may submit.
	Done(res state.OpResult, err error)
}

// ErrMoot settles an item that was no longer wanted when its batch was formed.
var ErrMoot = errors.New("no longer wanted")

// Executor commits one batch. It adds the session's identity and a fresh
// sequence number to each call. An error means that the outcome is unknown or
// that nothing happened; the items are then asked again.
type Executor interface {
	Execute(ctx context.Context, ops []state.Op) ([]state.OpResult, error)
}

// QueueConfig of a Queue. The zero value of a bound means its default.
type QueueConfig struct {
	Executor Executor
	Logger   *zap.Logger
	// BatchOps is the most operations in one batch.
	BatchOps int
	// QueueMax bounds the urgent and the prefetch lane, each.
	QueueMax int
	// PrefetchDelay and PrefetchKeys: a prefetch waits for company that long, or for that many.
	PrefetchDelay time.Duration
	PrefetchKeys  int
	// RetryMin and RetryMax bound the back-off between failed batches.
	RetryMin, RetryMax time.Duration
	// Jitter spreads a back-off; nil leaves it as it is.
	Jitter func(time.Duration) time.Duration
	// Settled, if set, is called after each group of items has been settled. It must not block.
	Settled func()
}

// The defaults of QueueConfig.
const (
	DefaultBatchOps      = 4096
	DefaultQueueMax      = 1 << 16
	DefaultPrefetchDelay = 50 * time.Millisecond
	DefaultPrefetchKeys  = 1000
	DefaultRetryMin      = 10 * time.Millisecond
	DefaultRetryMax      = 250 * time.Millisecond
)

// Stats counts since the start.
type Stats struct {
	Batches, Ops, Retries, Refused uint64
	// Queued is how many items wait or are in flight now.
	Queued int
	// Took is how long a batch takes until it is carried out, smoothed; 0 before the first.
	Took time.Duration
}

// tookWeight: of Took, the last batch makes up one part in so many.
const tookWeight = 8

// Queue collects items into batches; see the package comment. It owns one
// goroutine, which Close ends.
type Queue struct {
	cfg QueueConfig

	mu     sync.Mutex
	lane   [lanes][]Item
	oldest time.Time // when the first of the prefetch lane came
	closed bool
	flying int
	stats  Stats
	// answered are the batches whose outcome the queue's goroutine has yet to look at.
	answered []*batch

	wake   chan struct{} // holds one token: something was submitted or answered
	cancel context.CancelFunc
	done   chan struct{}
}

// NewQueue starts a queue.
func NewQueue(cfg QueueConfig) *Queue {
	cfg.BatchOps = cmp.Or(cfg.BatchOps, DefaultBatchOps)
	cfg.QueueMax = cmp.Or(cfg.QueueMax, DefaultQueueMax)
	cfg.PrefetchDelay = cmp.Or(cfg.PrefetchDelay, DefaultPrefetchDelay)
	cfg.PrefetchKeys = cmp.Or(cfg.PrefetchKeys, DefaultPrefetchKeys)
	cfg.RetryMin = cmp.Or(cfg.RetryMin, DefaultRetryMin)
	cfg.RetryMax = cmp.Or(cfg.RetryMax, DefaultRetryMax)
	cfg.Logger = cmp.Or(cfg.Logger, zap.NewNop())
	if cfg.Jitter == nil {
		cfg.Jitter = func(d time.Duration) time.Duration { return d }
	}
	if cfg.Settled == nil {
		cfg.Settled = func() {}
	}
	ctx, cancel := context.WithCancel(context.Background())
	q := &Queue{cfg: cfg, wake: make(chan struct{}, 1), cancel: cancel, done: make(chan struct{})}
	go newSender(ctx, q).run(ctx)
	return q
}

// Submit queues items in order, all or none. It never blocks.
func (q *Queue) Submit(l Lane, items ...Item) error {
	if len(items) == 0 {
		return nil
	}
	q.mu.Lock()
	if q.closed {
		q.mu.Unlock()
		return ErrClosed
	}
	if l != HandBack && len(q.lane[l])+len(items) > q.cfg.QueueMax {
		q.stats.Refused += uint64(len(items))
		q.mu.Unlock()
		return fmt.Errorf("%w: %d wait already", ErrFull, q.cfg.QueueMax)
	}
	first := len(q.lane[l]) == 0
	if first && l == Prefetch {
		q.oldest = time.Now()
	}
	q.lane[l] = append(q.lane[l], items...)
	// The goroutine knows of a lane that has items, so a later one needs to
	// wake it only when it completes a batch of prefetches.
	wake := first || len(q.lane[l]) >= q.cfg.PrefetchKeys
	q.mu.Unlock()
	if wake {
		notify.Ring(q.wake)
	}
	return nil
}

// Hurry has the prefetches that wait for company go at once.
func (q *Queue) Hurry() {
	q.mu.Lock()
	q.oldest = time.Time{}
	q.mu.Unlock()
	notify.Ring(q.wake)
}

// Stats reports what the queue did.
func (q *Queue) Stats() Stats {
	q.mu.Lock()
	defer q.mu.Unlock()
	s := q.stats
	s.Queued = q.flying
	for _, l := range q.lane {
		s.Queued += len(l)
	}
	return s
}

// Close ends the goroutine, abandons the batches in flight, and settles every
// item with ErrClosed.
func (q *Queue) Close() {
	q.mu.Lock()
	q.closed = true
	q.mu.Unlock()
	q.cancel()
	<-q.done
}

// due reports whether there is work for a batch now, and else after how long (0: when woken).
// releases is whether the HandBack lane has items.
func (q *Queue) due() (work, releases bool, wait time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	n, releases := len(q.lane[Prefetch]), len(q.lane[HandBack]) > 0
	if len(q.lane[Urgent]) > 0 || releases || n >= q.cfg.PrefetchKeys {
		return true, releases, 0
	}
	if n == 0 {
		return false, false, 0
	}
	wait = q.cfg.PrefetchDelay - time.Since(q.oldest)
	return wait <= 0, false, wait
}

// settle reports the outcome of items that have left their lanes. results is nil with an error.
func (q *Queue) settle(items []Item, results []state.OpResult, err error) {
	if len(items) == 0 {
		return
	}
	q.mu.Lock()
	q.flying -= len(items)
	q.mu.Unlock()
	for i, it := range items {
		if err != nil {
			it.Done(state.OpResult{}, err)
		} else {
			it.Done(results[i], nil)
		}
	}
}

// take adds up to n items to a batch: callers' first, but each other lane that has items is
// sure of an eighth of the batch, so that none starves. Releases are taken only if allowed.
func (q *Queue) take(b *batch, n int, releases bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	var have, share [lanes]int
	left := n
	for l := range q.lane {
		if releases || Lane(l) != HandBack {
			have[l] = len(q.lane[l])
		}
		share[l] = min(have[l], n/8)
		left -= share[l]
	}
	for l := range q.lane {
		more := min(left, have[l]-share[l])
		left -= more
		k := share[l] + more
		switch Lane(l) {
		case Urgent:
			b.callers += k
		case HandBack:
			b.alone = b.alone || k > 0
		}
		b.items = append(b.items, q.lane[l][:k]...)
		q.flying += k
		q.lane[l] = q.lane[l][k:]
		if len(q.lane[l]) == 0 {
			q.lane[l] = nil // lets go of the backing array
		} else if Lane(l) == Prefetch {
			q.oldest = time.Time{} // the rest has waited long enough
		}
	}
	// A full batch may end between two items of one key, which must keep their order.
	b.alone = b.alone || left == 0
}

// abandon settles what is left when the queue closes.
func (q *Queue) abandon() {
	for {
		q.mu.Lock()
		q.closed = true
		var rest []Item
		for l := range q.lane {
			rest = append(rest, q.lane[l]...)
			q.lane[l] = nil
		}
		q.flying += len(rest)
		q.mu.Unlock()
		if len(rest) == 0 {
			return
		}
		q.settle(rest, nil, ErrClosed)
	}
}
