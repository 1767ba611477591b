package storelink

import (
	"cmp"
	"context"
	"fmt"
	"runtime"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/backoff"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

type batch struct {
	items   []Item
	callers int
	// keyOps is how many operations of the latest attempt were on single keys.
	keyOps uint64
	// heavy is the total weight of the Heavy items.
	heavy int
	// alone means that no other batch is sent while this one is in flight.
	//
	// A batch that releases unused numbers must also wait for all earlier batches. Otherwise a
	// delayed reservation could undo the release.
	alone bool
	// begun is when the batch was first sent, and order is its position in the order of sending.
	begun   time.Time
	order   uint64
	outcome func() ([]state.OpResult, error)
}

// sender is the state of the queue's goroutine.
type sender struct {
	*Queue
	// The unanswered and the failed batches, each ordered by first send time. A failed batch is
	// retried before any new batch, after the backoff and when no batch is in flight.
	inFlight, failed []*batch
	retryAt          time.Time
	pauses           int
	formed           uint64
	// dueSince is when the next batch became due, or zero.
	dueSince time.Time
}

// run sends batches and delivers their results until the queue closes. It never gives up on a
// batch: without a leader the depth is 0, and the batches wait for the next one. Only an item's
// Fill can withdraw it.
func (s *sender) run(ctx context.Context) {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		s.collect()
		if ctx.Err() != nil {
			break
		}
		depth, changed := s.cfg.Executor.depth()
		b, wait := s.next(depth)
		if b != nil {
			s.send(b)
			continue
		}
		var due <-chan time.Time
		if wait > 0 {
			timer.Reset(wait)
			due = timer.C
		}
		select {
		case <-ctx.Done():
		case <-s.wake:
		case <-changed:
		case <-due:
		}
	}
	for _, b := range slices.Concat(s.failed, s.inFlight) {
		s.settle(b.items, nil, ErrClosed)
	}
	s.abandon()
	s.cfg.Settled()
}

// next returns the batch to send now. If there is none, it returns how long to wait, where 0 means
// indefinitely.
//
// It keeps the order that safety needs: a batch with a release, and a retry, are sent only when no
// other batch is in flight, and no batch follows them until they are answered.
func (s *sender) next(depth int) (*batch, time.Duration) {
	idle := len(s.inFlight) == 0
	switch {
	case len(s.inFlight) >= depth:
		return nil, 0
	case !idle && s.inFlight[len(s.inFlight)-1].alone:
		return nil, 0
	case !idle && len(s.failed) > 0:
		return nil, 0
	case len(s.failed) > 0:
		if wait := time.Until(s.retryAt); wait > 0 {
			return nil, wait
		}
		return s.nextRetry(), 0
	}
	work, releases, wait := s.due()
	if !work || (releases && !idle) {
		return nil, wait
	}
	if s.gathers() {
		return nil, gatherPoll
	}
	// Go runs a goroutine that another has woken before those that the network has woken. Without an idle
	// processor, one call would thus pass through its whole commit before the node read the next call.
	runtime.Gosched()
	s.formed++
	b := &batch{begun: time.Now(), order: s.formed}
	s.take(b, s.cfg.BatchOps, idle)
	return b, 0
}

// A commit costs as much CPU as dozens of calls. So while callers queue for the CPU, a batch waits for them, until it
// has gatherOps operations or is gatherMax late. They would have waited behind its commit anyway.
const (
	gatherOps  = 64
	gatherMax  = 40 * time.Millisecond
	gatherPoll = 2 * time.Millisecond
)

// gathers reports whether a batch that is due should wait for more callers.
func (s *sender) gathers() bool {
	if s.cfg.MoreComing != nil && s.cfg.MoreComing() && s.queued() < gatherOps {
		if s.dueSince.IsZero() {
			s.dueSince = time.Now()
		}
		if time.Since(s.dueSince) < gatherMax {
			return true
		}
	}
	s.dueSince = time.Time{}
	return false
}

// nextRetry merges the oldest failed batches into one, in their original order. It is sent alone: the
// stores may still apply an earlier attempt until they have applied this one.
func (s *sender) nextRetry() *batch {
	b := s.failed[0]
	s.failed = s.failed[1:]
	for len(s.failed) > 0 && len(b.items)+len(s.failed[0].items) <= s.cfg.BatchOps {
		b.items = append(b.items, s.failed[0].items...)
		b.callers += s.failed[0].callers
		b.heavy += s.failed[0].heavy
		s.failed = s.failed[1:]
	}
	b.alone = true
	if len(s.failed) == 0 {
		// Add the queued items to the retried batch. After an outage, they then complete in the
		// first commit instead of the second.
		s.take(b, s.cfg.BatchOps-len(b.items), true)
	}
	return b
}

// send makes one attempt at a batch. It builds every operation anew, so a retry has no stale counter
// and no item that was withdrawn meanwhile.
func (s *sender) send(b *batch) {
	ops := make([]state.Op, len(b.items))
	kept := b.items[:0]
	var moot []Item
	for _, it := range b.items {
		op := &ops[len(kept)]
		wanted := it.Fill(op)
		if wanted {
			kept = append(kept, it)
		} else {
			*op = state.Op{}
			moot = append(moot, it)
		}
	}
	b.items, b.keyOps = kept, countKeyOps(ops[:len(kept)])
	if len(moot) > 0 {
		s.settle(moot, nil, ErrMoot)
		s.cfg.Settled()
	}
	if len(kept) == 0 && !slices.Contains(moot, Item(emptyBatch{})) {
		return
	}
	if b.callers > 0 {
		s.throttle.NoteCallers()
	}
	s.inFlight = append(s.inFlight, b)
	s.cfg.Executor.start(ops[:len(kept)], b.callers, func(outcome func() ([]state.OpResult, error)) {
		s.mu.Lock()
		b.outcome = outcome
		s.answered = append(s.answered, b)
		s.mu.Unlock()
		notify.Ring(s.wake)
	})
}

// countKeyOps leaves out the operations on whole sections. A failover causes hundreds, whatever the traffic.
func countKeyOps(ops []state.Op) (n uint64) {
	for i := range ops {
		switch ops[i].Kind {
		case state.OpReserve, state.OpReleaseKey, state.OpAdvance, state.OpAlloc, state.OpAdvanceExact:
			n++
		}
	}
	return n
}

// collect handles the replies that have arrived. An item gets a result only from a batch that the
// stores have applied. After any error, such as a change of leader, the batch may or may not have
// been applied, so it is retried and its items learn nothing.
func (s *sender) collect() {
	s.mu.Lock()
	answered := s.answered
	s.answered = nil
	s.mu.Unlock()
	for _, b := range answered {
		s.inFlight = slices.DeleteFunc(s.inFlight, func(other *batch) bool { return other == b })
		results, err := b.outcome()
		if err == nil && len(results) != len(b.items) {
			err = fmt.Errorf("%d results for %d operations", len(results), len(b.items))
		}
		if err != nil {
			s.retryLater(b, err)
			continue
		}
		s.pauses = 0
		s.count(b)
		s.settle(b.items, results, nil)
	}
	if len(answered) > 0 {
		s.cfg.Settled()
	}
}

func (s *sender) retryLater(b *batch, err error) {
	s.cfg.Logger.Debug("batch has no known outcome, will be repeated", zap.Int("ops", len(b.items)), zap.Error(err))
	s.mu.Lock()
	s.stats.Retries++
	s.mu.Unlock()
	if now := time.Now(); !now.Before(s.retryAt) { // Batches that fail together share one backoff.
		retry := backoff.Policy{First: s.cfg.RetryMin, Longest: RetryMax}
		s.retryAt = now.Add(s.cfg.Jitter(retry.Ceiling(s.pauses)))
		s.pauses++
	}
	s.failed = append(s.failed, b)
	slices.SortFunc(s.failed, func(a, b *batch) int { return cmp.Compare(a.order, b.order) })
}

func (s *sender) count(b *batch) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stats.Batches++
	s.stats.KeyOps += b.keyOps
	if took := time.Since(b.begun); s.stats.Took == 0 {
		s.stats.Took = took
	} else {
		s.stats.Took += (took - s.stats.Took) / tookWeight
	}
}
