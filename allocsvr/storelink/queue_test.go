package storelink

import (
	"context"
	"errors"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/internal/admission"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// store is a fake Executor that records batches and replies after a delay. The fails field is the
// number of initial calls that fail.
type store struct {
	mu      sync.Mutex
	batches [][]state.Op
	at      []time.Time
	takes   time.Duration
	fails   int
	flying  int
	most    int
	ctx     context.Context
}

func (*store) depth() (int, <-chan struct{}) { return 1, nil }

func (*store) bulkThrottle() *admission.Throttle { return new(admission.Throttle) }

func (s *store) start(ops []state.Op, _ int, done func(func() ([]state.OpResult, error))) {
	go func() {
		results, err := s.execute(s.ctx, ops)
		done(func() ([]state.OpResult, error) { return results, err })
	}()
}

func (s *store) execute(ctx context.Context, ops []state.Op) ([]state.OpResult, error) {
	s.mu.Lock()
	s.batches = append(s.batches, append([]state.Op(nil), ops...))
	s.at = append(s.at, time.Now())
	s.flying++
	s.most = max(s.most, s.flying)
	fail := s.fails > 0
	s.fails--
	s.mu.Unlock()
	defer func() { s.mu.Lock(); s.flying--; s.mu.Unlock() }()
	select {
	case <-time.After(s.takes):
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if fail {
		return nil, errors.New("reply lost")
	}
	res := make([]state.OpResult, len(ops))
	for i, op := range ops {
		res[i].Bound = op.Step
	}
	return res, nil
}

type item struct {
	step  terms.Seq
	moot  bool
	done  int
	bound terms.Seq
	err   error
	after func()
}

func (i *item) Fill(op *state.Op) bool {
	*op = state.Op{Kind: state.OpReserve, Step: i.step}
	return !i.moot
}

func (i *item) Done(res state.OpResult, err error) {
	i.done++
	i.bound, i.err = res.Bound, err
	if i.after != nil {
		i.after()
	}
}

func inBubble(t *testing.T, s *store, cfg QueueConfig, f func(q *Queue)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		cfg.Executor, s.ctx = s, t.Context()
		q := NewQueue(cfg)
		defer q.Close()
		f(q)
	})
}

func submit(t *testing.T, q *Queue, l Lane, items ...Item) {
	t.Helper()
	if err := q.Submit(l, items...); err != nil {
		t.Fatal(err)
	}
}

func TestBatchWaitsForCallersThatQueueForTheCPU(t *testing.T) {
	for what, c := range map[string]struct {
		// One caller arrives after each pause, while the CPU is short.
		callers     int
		pause, want time.Duration
		staysShort  bool
	}{
		"until it is large enough": {gatherOps, 0, gatherPoll, true},
		"until none queues":        {3, 3 * gatherPoll / 2, 5 * gatherPoll, false},
		"for a limited time":       {3, gatherPoll, gatherMax, true},
	} {
		var short atomic.Bool
		short.Store(true)
		s := &store{}
		inBubble(t, s, QueueConfig{MoreComing: short.Load}, func(q *Queue) {
			start := time.Now()
			for range c.callers {
				submit(t, q, Urgent, &item{})
				synctest.Wait()
				time.Sleep(c.pause)
			}
			short.Store(c.staysShort)
			time.Sleep(time.Second)
			s.mu.Lock()
			defer s.mu.Unlock()
			if len(s.batches) != 1 || s.at[0].Sub(start) != c.want {
				t.Errorf("%s: %d batches, the first after %v; want one after %v", what, len(s.batches), s.at[0].Sub(start), c.want)
			}
		})
	}
}

func TestUrgentItemIsSentImmediatelyAndLaterItemsAreBatched(t *testing.T) {
	s := &store{takes: 10 * time.Millisecond}
	inBubble(t, s, QueueConfig{}, func(q *Queue) {
		start := time.Now()
		var its [5]item
		submit(t, q, Urgent, &its[0])
		synctest.Wait()
		for i := 1; i < 5; i++ {
			submit(t, q, Urgent, &its[i])
		}
		synctest.Sleep(time.Second)
		if len(s.batches) != 2 || len(s.batches[0]) != 1 || len(s.batches[1]) != 4 {
			t.Fatalf("batches %v, want one of 1 and one of 4", s.batches)
		}
		if got := s.at[0].Sub(start); got != 0 {
			t.Errorf("the first caller waited %v", got)
		}
		if got := s.at[1].Sub(start); got != s.takes {
			t.Errorf("the second batch left after %v, want as soon as the first was answered", got)
		}
		if s.most != 1 {
			t.Errorf("%d batches in flight at once", s.most)
		}
		for i := range its {
			if its[i].done != 1 || its[i].err != nil {
				t.Errorf("item %d settled %d times, %v", i, its[i].done, its[i].err)
			}
		}
	})
}

func TestPrefetchesAreBatchedByDelayOrCount(t *testing.T) {
	s := &store{takes: time.Millisecond}
	inBubble(t, s, QueueConfig{PrefetchKeys: 100}, func(q *Queue) {
		start := time.Now()
		for range 10 {
			submit(t, q, Prefetch, &item{})
		}
		synctest.Sleep(time.Second)
		if len(s.batches) != 1 || s.at[0].Sub(start) != PrefetchDelay {
			t.Fatalf("%d batches, the first after %v; want 1 after %v", len(s.batches), s.at[0].Sub(start), PrefetchDelay)
		}
		start = time.Now()
		for range 100 {
			submit(t, q, Prefetch, &item{})
		}
		synctest.Wait()
		if len(s.batches) != 2 || s.at[1] != start {
			t.Fatal("a full set of prefetches did not go at once")
		}
	})
}

func TestQueuedPrefetchesCanBeFlushedBeforeBatchDelay(t *testing.T) {
	s := &store{takes: time.Millisecond}
	inBubble(t, s, QueueConfig{}, func(q *Queue) {
		q.Hurry() // Hurry must not affect items that are submitted later.
		start := time.Now()
		submit(t, q, Prefetch, &item{}, &item{})
		time.Sleep(time.Millisecond)
		submit(t, q, Prefetch, &item{})
		if synctest.Wait(); len(s.batches) != 0 {
			t.Fatal("prefetches went before anybody was in a hurry")
		}
		q.Hurry()
		synctest.Wait()
		if len(s.batches) != 1 || len(s.batches[0]) != 3 || s.at[0].Sub(start) != time.Millisecond {
			t.Errorf("batches %v, want all three at once", s.batches)
		}
	})
}

func TestRetriedBatchIsRebuiltFromCurrentState(t *testing.T) {
	s := &store{takes: time.Millisecond, fails: 2}
	inBubble(t, s, QueueConfig{}, func(q *Queue) {
		a, b := &item{step: 1}, &item{step: 2}
		submit(t, q, Urgent, a, b)
		synctest.Wait()
		a.step, b.moot = 7, true
		late := &item{step: 3}
		submit(t, q, Urgent, late)
		synctest.Sleep(time.Second)
		if len(s.batches) != 3 {
			t.Fatalf("%d batches, want 3", len(s.batches))
		}
		if last := s.batches[2]; len(last) != 2 || last[0].Step != 7 || last[1].Step != 3 {
			t.Errorf("last batch %v, want the changed item and the late one", last)
		}
		if a.bound != 7 || a.done != 1 || late.done != 1 {
			t.Errorf("results %+v %+v", a, late)
		}
		if b.done != 1 || !errors.Is(b.err, ErrMoot) {
			t.Errorf("moot item: %+v", b)
		}
	})
}

func TestFullQueueRejectsRangeReservationsButAcceptsKeyReleases(t *testing.T) {
	s := &store{takes: time.Hour}
	inBubble(t, s, QueueConfig{QueueMax: 2}, func(q *Queue) {
		submit(t, q, Urgent, &item{})
		synctest.Wait()
		submit(t, q, Urgent, &item{}, &item{})
		if err := q.Submit(Urgent, &item{}); !errors.Is(err, ErrFull) {
			t.Errorf("got %v, want ErrFull", err)
		}
		submit(t, q, Release, &item{}, &item{}, &item{})
		if got := q.Stats(); got.Queued != 6 || got.Refused != 1 {
			t.Errorf("stats %+v", got)
		}
	})
}

func TestEveryPriorityClassGetsShareOfFullBatch(t *testing.T) {
	s := &store{takes: time.Millisecond}
	inBubble(t, s, QueueConfig{BatchOps: 16}, func(q *Queue) {
		submit(t, q, Urgent, &item{})
		synctest.Wait()
		var urgent, back, pre [40]item
		for i := range urgent {
			submit(t, q, Urgent, &urgent[i])
			submit(t, q, Release, &back[i])
			submit(t, q, Prefetch, &pre[i])
		}
		synctest.Sleep(2500 * time.Microsecond)
		if urgent[11].done == 0 || back[1].done == 0 || pre[1].done == 0 {
			t.Errorf("after one batch: urgent %d, release %d, prefetch %d", urgent[11].done, back[1].done, pre[1].done)
		}
		synctest.Sleep(time.Second)
		for i := range urgent {
			if urgent[i].done+back[i].done+pre[i].done != 3 {
				t.Fatalf("item %d of some lane was not settled once", i)
			}
		}
	})
}

func TestReleasesKeepTheirOrderAcrossRetries(t *testing.T) {
	s := &store{takes: time.Millisecond, fails: 3}
	inBubble(t, s, QueueConfig{BatchOps: 8}, func(q *Queue) {
		for i := range 100 {
			submit(t, q, Release, &item{step: terms.Seq(i + 1)})
		}
		synctest.Sleep(10 * time.Second)
		want := terms.Seq(1)
		for _, b := range s.batches[3:] {
			for _, op := range b {
				if op.Step != want {
					t.Fatalf("got %d, want %d", op.Step, want)
				}
				want++
			}
		}
	})
}

func TestCloseFailsAllPendingItems(t *testing.T) {
	s := &store{takes: time.Hour}
	var flying, queued, more item
	inBubble(t, s, QueueConfig{}, func(q *Queue) {
		flying.after = func() { _ = q.Submit(Urgent, &more) }
		submit(t, q, Urgent, &flying)
		synctest.Wait()
		submit(t, q, Release, &queued)
		q.Close()
		if !errors.Is(flying.err, ErrClosed) || !errors.Is(queued.err, ErrClosed) {
			t.Errorf("flying %v, queued %v", flying.err, queued.err)
		}
		if err := q.Submit(Urgent, &item{}); !errors.Is(err, ErrClosed) {
			t.Errorf("a closed queue took an item: %v", err)
		}
	})
}

func TestBatchLatencyIsMovingAverageIncludingRetries(t *testing.T) {
	s := &store{takes: 10 * time.Millisecond, fails: 1}
	inBubble(t, s, QueueConfig{RetryMin: 60 * time.Millisecond}, func(q *Queue) {
		one := func(want time.Duration) {
			t.Helper()
			submit(t, q, Urgent, &item{})
			time.Sleep(time.Second)
			if got := q.Stats().Took; got != want {
				t.Errorf("batches take %v, want %v", got, want)
			}
		}
		one(80 * time.Millisecond)
		s.takes = 0
		one(70 * time.Millisecond)
		for range 100 {
			submit(t, q, Urgent, &item{})
			time.Sleep(time.Second)
		}
		if got := q.Stats().Took; got > time.Microsecond {
			t.Errorf("batches that take no time take %v", got)
		}
	})
}

// The callers are all runnable at once, as when the network has woken them, and a commit takes no time. Without
// an idle processor, the queue's goroutine then runs as soon as the first caller has woken it.
func TestConcurrentCallsShareCommitsOnOneProcessor(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	const callers = 200
	s := &store{}
	inBubble(t, s, QueueConfig{}, func(q *Queue) {
		synctest.Wait()
		var calls sync.WaitGroup
		for range callers {
			calls.Go(func() {
				committed := make(chan struct{})
				if err := q.Submit(Urgent, &item{after: func() { close(committed) }}); err != nil {
					t.Error(err)
					return
				}
				<-committed
			})
		}
		calls.Wait()
		if commits := len(s.batches); commits > callers/10 {
			t.Errorf("%d calls took %d commits", callers, commits)
		}
	})
}
