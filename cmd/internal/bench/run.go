package bench

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seqsvr/seqsvr/internal/notify"
)

// measurement is one run: callers that call, and what came of it.
type measurement struct {
	cfg    *config
	target target
	// verify is nil for --no-verify.
	verify  *verifier
	latency *latencies
	tallies []tally

	// measuring: the warm-up is over. began is when it was, and is written before.
	measuring atomic.Bool
	began     time.Time
	stop      chan struct{}
	stopped   atomic.Bool

	mu       sync.Mutex
	firstErr error // for people; the others are counted
}

// tally is what one caller did while measuring. It fills a cache line.
type tally struct {
	allocations, errors atomic.Int64
	_                   [48]byte
}

func newMeasurement(c *config, t target) *measurement {
	m := &measurement{
		cfg: c, target: t, latency: newLatencies(c.callers),
		tallies: make([]tally, c.callers), stop: make(chan struct{}),
	}
	if !c.noVerify {
		m.verify = newVerifier(t.keys(), c.keys)
	}
	return m
}

// run warms up, measures until the duration is over or ctx ends, and waits for
// the calls under way. It answers for how long it measured.
func (m *measurement) run(ctx context.Context, live func(*measurement)) (measured time.Duration, interrupted bool) {
	var callers sync.WaitGroup
	start := time.Now()
	m.began = start
	if m.cfg.warmup == 0 {
		m.measuring.Store(true)
	}
	for i := range m.tallies {
		callers.Go(func() { m.callerLoop(i, start) })
	}
	if m.cfg.warmup > 0 && notify.Pause(ctx, m.cfg.warmup) {
		m.began = time.Now()
		m.measuring.Store(true)
	}
	var watchers sync.WaitGroup
	if live != nil {
		watchers.Go(func() { live(m) })
	}
	if ctx.Err() == nil {
		notify.Pause(ctx, m.cfg.duration)
	}
	interrupted = ctx.Err() != nil
	m.stopped.Store(true)
	close(m.stop)
	callers.Wait()
	if m.measuring.Load() {
		measured = time.Since(m.began)
	}
	watchers.Wait()
	m.latency.take()
	if m.verify != nil {
		m.verify.finish()
	}
	return measured, interrupted
}

// callerLoop is one caller, until the run stops.
func (m *measurement) callerLoop(n int, start time.Time) {
	_, most := m.cfg.keysPerCall()
	w := m.worker(m.target.caller(), most)
	choose := newChooser(m.cfg, n)
	stripe, tally := m.latency.stripe(n), &m.tallies[n]
	keys, chat := make([]int, most), m.cfg.isChat()
	pace := newPace(m.cfg, n, start)
	every := m.cfg.sampling()
	var back backOff
	for calls := 0; !m.stopped.Load(); calls++ {
		var due time.Time
		if pace != nil {
			if due = pace.next(m.stop); due.IsZero() {
				return
			}
		}
		if chat {
			keys = choose.message(keys[:most])
		} else {
			choose.fill(keys)
		}
		w.prepare(keys)
		// What was due in the warm-up is not measured, however late it is.
		measuring := m.measuring.Load() && (pace == nil || !due.Before(m.began))
		timed := measuring && calls%every == 0
		if timed && pace == nil {
			due = time.Now()
		}
		w.caller.alloc(keys, w.got[:len(keys)])
		if timed {
			stripe.record(time.Since(due))
		}
		w.check(keys)
		if measuring {
			tally.allocations.Add(int64(len(keys) - w.failed))
			if w.failed > 0 {
				tally.errors.Add(int64(w.failed))
			}
		}
		if w.err == nil {
			back = 0
			continue
		}
		m.failedWith(w.err)
		back.pause(m.stop)
	}
}

// pace has the calls of one caller due at fixed times, whatever became of the
// calls before. A caller that is late catches up at once, and the latency of
// what was late counts from when it was due (coordinated omission: G. Tene, How
// not to measure latency).
type pace struct {
	due   time.Time
	every time.Duration
}

// newPace answers nil for as fast as it goes. The callers take turns.
func newPace(c *config, caller int, start time.Time) *pace {
	if c.rate == 0 {
		return nil
	}
	mean, _ := c.keysPerCall()
	between := float64(time.Second) * mean / c.rate // of calls of all callers
	return &pace{
		due:   start.Add(time.Duration(between * float64(caller))),
		every: max(time.Duration(between*float64(c.callers)), 1),
	}
}

// next waits until the next call is due, and answers when that was; zero if the run stopped.
func (p *pace) next(stop <-chan struct{}) time.Time {
	due := p.due
	p.due = due.Add(p.every)
	if d := time.Until(due); d > 0 && !wait(d, stop) {
		return time.Time{}
	}
	return due
}

// worker makes calls, one after the other, and has their numbers checked.
type worker struct {
	m       *measurement
	caller  caller
	reached []uint64
	got     []number
	// err is one of the last call's; failed is how many of its keys failed.
	err    error
	failed int
}

func (m *measurement) worker(c caller, keysMax int) *worker {
	return &worker{m: m, caller: c, reached: make([]uint64, keysMax), got: make([]number, keysMax)}
}

func (w *worker) call(keys []int) {
	w.prepare(keys)
	w.caller.alloc(keys, w.got[:len(keys)])
	w.check(keys)
}

// prepare and check are apart from the call so that what they take is not in its latency.
func (w *worker) prepare(keys []int) {
	if v := w.m.verify; v != nil {
		v.before(keys, w.reached)
	}
}

func (w *worker) check(keys []int) {
	got := w.got[:len(keys)]
	if v := w.m.verify; v != nil {
		v.after(keys, w.reached, got)
	}
	w.err, w.failed = nil, 0
	for i := range got {
		if got[i].err != nil {
			w.err = got[i].err
			w.failed++
		}
	}
}

// backOff keeps a caller from flooding a target that fails at once.
type backOff time.Duration

const (
	backOffMin = backOff(time.Millisecond)
	backOffMax = backOff(100 * time.Millisecond)
)

func (b *backOff) pause(stop <-chan struct{}) {
	*b = min(max(2**b, backOffMin), backOffMax)
	wait(time.Duration(*b), stop)
}

// wait is over after d; false if the run stopped before.
func wait(d time.Duration, stop <-chan struct{}) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-stop:
		return false
	}
}

func (m *measurement) failedWith(err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.firstErr == nil {
		m.firstErr = err
	}
}

// totals so far.
func (m *measurement) totals() (allocations, errs int64) {
	for i := range m.tallies {
		allocations += m.tallies[i].allocations.Load()
		errs += m.tallies[i].errors.Load()
	}
	return allocations, errs
}
