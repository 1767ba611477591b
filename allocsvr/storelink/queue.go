package storelink

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/admission"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

var (
	// ErrFull means that the queue is at capacity, because the stores cannot keep up with the
	// requests for keys that are not in memory. The caller should back off and retry.
	ErrFull = errors.New("reservation queue is full")
	// ErrClosed is the result of every unfinished item when the queue closes.
	ErrClosed = errors.New("reservation queue is closed")
)

// Lane is the priority class of an item. The queue has one list for each, and a batch takes from them in this order.
type Lane uint8

const (
	// Urgent is for items that a caller is waiting for.
	Urgent Lane = iota
	// Release is the priority class for releases. It never rejects items with ErrFull.
	Release
	// Prefetch is for items that no caller is waiting for yet.
	Prefetch
	lanes
)

// Item is one queued operation.
type Item interface {
	// Fill builds the operation from the latest state, just before it is sent. If it returns false,
	// the item is not sent and completes with ErrMoot. Fill runs on the queue's goroutine and must
	// not block.
	Fill(op *state.Op) bool
	// Done completes the item. If err is nil, res is the state machine's result. Done runs on the
	// queue's goroutine, never inside Submit. It must not block, but may call Submit.
	Done(res state.OpResult, err error)
}

// Heavy is an item in the Release lane that takes more than one operation's share of a batch.
type Heavy interface {
	Item
	// Weight returns how many operations the item counts as.
	Weight() int
}

// ErrMoot is the result of an item that was no longer needed when its batch was formed.
var ErrMoot = errors.New("no longer wanted")

// Executor commits batches, adding the session's identity and a fresh sequence number to each. Session
// implements it.
type Executor interface {
	// depth returns how many batches may be in flight now, or 0 without a leader. The returned
	// channel is closed when that number may have changed.
	depth() (n int, changed <-chan struct{})
	// start sends a batch, given its operations and the number of them that clients are waiting
	// for. It calls the completion callback once, on any goroutine. The callback receives a
	// function that returns the results and may block briefly. After an error the batch may or may
	// not have been applied, and the queue retries its items.
	start(ops []state.Op, callers int, done func(outcome func() ([]state.OpResult, error)))
	// bulkThrottle returns the throttle that learns of other nodes' callers.
	bulkThrottle() *admission.Throttle
}

// QueueConfig configures a Queue. A limit left at zero takes its default.
type QueueConfig struct {
	Executor Executor
	Logger   *zap.Logger
	// BatchOps is the maximum number of operations in one batch.
	BatchOps int
	// QueueMax limits the queued urgent items and, separately, the queued prefetches.
	QueueMax int
	// Prefetches are sent after PrefetchDelay, or as soon as PrefetchKeys of them are queued.
	PrefetchKeys int
	// RetryMin and RetryMax bound the back-off between failed batches.
	RetryMin time.Duration
	// Jitter randomizes backoff delays. If it is nil, they are not randomized.
	Jitter func(time.Duration) time.Duration
	// MoreComing, if it is set, reports whether callers are in a queue for the CPU at this moment.
	MoreComing func() bool
	// Settled is an optional callback that runs after the queue has processed a group of batch
	// replies. It must not block.
	Settled func()
}

// Default values for QueueConfig, and the limits that it cannot change.
const (
	DefaultBatchOps     = 4096
	DefaultQueueMax     = 1 << 16
	DefaultPrefetchKeys = 1000
	DefaultRetryMin     = 10 * time.Millisecond
	PrefetchDelay       = 50 * time.Millisecond
	RetryMax            = 250 * time.Millisecond
)

// Stats holds a Queue's cumulative statistics.
type Stats struct {
	Batches, Retries, Refused uint64
	// KeyOps counts the committed operations on single keys.
	KeyOps uint64
	// Queued is the number of items that are waiting or in flight.
	Queued int
	// Took is the smoothed time to commit a batch, including retries. It is 0 before the first
	// batch.
	Took time.Duration
}

// Each new sample has a weight of 1/tookWeight in the average batch latency.
const tookWeight = 8

// Queue collects items into batches; see the package comment. It owns one
// goroutine, which Close ends.
type Queue struct {
	cfg      QueueConfig
	throttle *admission.Throttle

	mu   sync.Mutex
	lane [lanes][]Item
	// oldest is when the oldest queued prefetch was submitted. The zero time makes the prefetches due at once.
	oldest time.Time
	closed bool
	// flying counts the items that have left their lanes, and are not done yet.
	flying int
	stats  Stats
	// answered holds the batches whose replies the sender has yet to handle.
	answered []*batch

	wake chan struct{} // signaled on a submission or a reply
	stop func()
}

// NewQueue starts a queue.
func NewQueue(cfg QueueConfig) *Queue {
	cfg.BatchOps = cmp.Or(cfg.BatchOps, DefaultBatchOps)
	cfg.QueueMax = cmp.Or(cfg.QueueMax, DefaultQueueMax)
	cfg.PrefetchKeys = cmp.Or(cfg.PrefetchKeys, DefaultPrefetchKeys)
	cfg.RetryMin = cmp.Or(cfg.RetryMin, DefaultRetryMin)
	cfg.Logger = cmp.Or(cfg.Logger, zap.NewNop())
	if cfg.Jitter == nil {
		cfg.Jitter = func(d time.Duration) time.Duration { return d }
	}
	if cfg.Settled == nil {
		cfg.Settled = func() {}
	}
	q := &Queue{cfg: cfg, wake: make(chan struct{}, 1)}
	q.throttle = cfg.Executor.bulkThrottle()
	q.stop = notify.Background(context.Background(), (&sender{Queue: q}).run)
	return q
}

// Submit queues either all the items, in order, or none of them. It never blocks.
func (q *Queue) Submit(l Lane, items ...Item) error {
	if len(items) == 0 {
		return nil
	}
	q.mu.Lock()
	if q.closed {
		q.mu.Unlock()
		return ErrClosed
	}
	if l != Release && len(q.lane[l])+len(items) > q.cfg.QueueMax {
		q.stats.Refused += uint64(len(items))
		q.mu.Unlock()
		return fmt.Errorf("%w: the limit is %d operations", ErrFull, q.cfg.QueueMax)
	}
	first := len(q.lane[l]) == 0
	if first && l == Prefetch {
		q.oldest = time.Now()
	}
	q.lane[l] = append(q.lane[l], items...)
	// Wake the sender only for the first item of a priority class, or when enough prefetches are
	// queued to send them early.
	wake := first || len(q.lane[l]) >= q.cfg.PrefetchKeys
	q.mu.Unlock()
	if wake {
		notify.Ring(q.wake)
	}
	return nil
}

// Hurry sends the queued prefetches without waiting for PrefetchDelay.
func (q *Queue) Hurry() {
	q.mu.Lock()
	q.oldest = time.Time{}
	q.mu.Unlock()
	notify.Ring(q.wake)
}

// Stats returns the queue's statistics.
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

func (q *Queue) queued() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.lane[Urgent]) + len(q.lane[Release]) + len(q.lane[Prefetch])
}

// Close stops the queue without waiting for the batches in flight. Every unfinished item completes
// with ErrClosed.
func (q *Queue) Close() {
	q.mu.Lock()
	q.closed = true
	q.mu.Unlock()
	q.stop()
}

// due reports whether a batch should be sent now, and whether any release operations are queued. If
// no batch is due, it also returns how long to wait, where 0 means indefinitely.
func (q *Queue) due() (work, releases bool, wait time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	n, releases := len(q.lane[Prefetch]), len(q.lane[Release]) > 0
	if len(q.lane[Urgent]) > 0 || releases || n >= q.cfg.PrefetchKeys {
		return true, releases, 0
	}
	if n == 0 {
		return false, false, 0
	}
	wait = PrefetchDelay - time.Since(q.oldest)
	return wait <= 0, false, wait
}

// settle completes items, with err if that is set and otherwise with their results.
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

// take moves up to room items from the lanes to a batch, and keeps their order within each lane. It leaves the
// releases queued unless withReleases is set.
func (q *Queue) take(b *batch, room int, withReleases bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	ready := [lanes]int{Urgent: len(q.lane[Urgent]), Prefetch: len(q.lane[Prefetch])}
	if withReleases {
		ready[Release] = q.releasesThatFit(b)
	}
	share, full := shareOut(room, ready)

	b.callers += share[Urgent]
	for _, it := range q.lane[Release][:share[Release]] {
		b.heavy += heavyWeight(it)
	}
	// A full batch may have left operations on the same keys in the queue. To keep them in order,
	// send no other batch until this one completes.
	b.alone = b.alone || full || share[Release] > 0

	for l := range lanes {
		b.items = q.pop(b.items, l, share[l])
	}
	if len(q.lane[Prefetch]) > 0 {
		q.oldest = time.Time{} // Send the remaining prefetches without further delay.
	}
}

// shareOut divides the room in a batch among the items that are ready in each lane. Each lane is guaranteed an
// eighth, so that none starves. The rest goes to the lanes in the order of their priority.
func shareOut(room int, ready [lanes]int) (share [lanes]int, full bool) {
	left := room
	for l := range share {
		share[l] = min(ready[l], room/8)
		left -= share[l]
	}
	for l := range share {
		more := min(ready[l]-share[l], left)
		share[l] += more
		left -= more
	}
	return share, left == 0
}

// pop moves the first n items of a lane to the end of items. The caller must hold q.mu.
func (q *Queue) pop(items []Item, l Lane, n int) []Item {
	items = append(items, q.lane[l][:n]...)
	q.flying += n
	clear(q.lane[l][:n]) // The items may be large.
	if q.lane[l] = q.lane[l][n:]; len(q.lane[l]) == 0 {
		q.lane[l] = nil
	}
	return items
}

// releasesThatFit returns how many of the queued releases a batch can add. Apart from its limit on items, the
// weights of its Heavy items may not exceed BatchOps, because each carries many counters. The first one always
// fits. The caller must hold q.mu.
func (q *Queue) releasesThatFit(b *batch) int {
	queued := q.lane[Release]
	queued = queued[:min(len(queued), q.cfg.BatchOps)]
	heavy := b.heavy
	for i, it := range queued {
		weight := heavyWeight(it)
		if heavy > 0 && weight > 0 && heavy+weight > q.cfg.BatchOps {
			return i
		}
		heavy += weight
	}
	return len(queued)
}

func heavyWeight(it Item) int {
	if h, ok := it.(Heavy); ok {
		return h.Weight()
	}
	return 0
}

// abandon fails the items that were never sent. The queue is closed, so no more can arrive.
func (q *Queue) abandon() {
	q.mu.Lock()
	var rest []Item
	for l := range lanes {
		rest = q.pop(rest, l, len(q.lane[l]))
	}
	q.mu.Unlock()
	q.settle(rest, nil, ErrClosed)
}
