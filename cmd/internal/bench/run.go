package bench

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seqsvr/seqsvr/internal/backoff"
	"github.com/seqsvr/seqsvr/internal/notify"
)

type measurement struct {
	cfg     *config
	target  target
	verify  *verifier
	latency *latencies
	tallies []tally
	// usedBefore counts the keys that were above 0 when they were read for verification.
	usedBefore atomic.Int64

	// m.began is the start time of the measurement. It is safe to read once m.measuring is true.
	measuring atomic.Bool
	began     time.Time
	stop      chan struct{}
	stopped   atomic.Bool
	// ended is safe to read once m.stopped is true.
	ended time.Time
	// unsent counts the calls that were due during the measurement, but whose callers never got to them.
	unsent atomic.Int64

	mu       sync.Mutex
	firstErr error
}

// tally holds one caller's counts during the measurement, padded to a cache line.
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

// run warms up, measures until the duration has passed or ctx ends, and waits for the calls in
// flight. It returns the measured duration.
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
	m.ended = time.Now()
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

// afterFailure keeps a caller from flooding a target that fails immediately.
var afterFailure = backoff.Policy{First: time.Millisecond, Longest: 100 * time.Millisecond}

func (m *measurement) callerLoop(n int, start time.Time) {
	_, most := m.cfg.keysPerCall()
	w := m.worker(m.target.caller(), most)
	choose := newChooser(m.cfg, n)
	stripe, tally := m.latency.stripe(n), &m.tallies[n]
	keys, chat := make([]int, most), m.cfg.isChat()
	pace := newPace(m.cfg, n, start)
	if pace != nil {
		defer func() { m.unsent.Add(pace.dueBetween(m.began, m.ended)) }()
	}
	every := m.cfg.sampling()
	pauses := 0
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
		// Do not measure a call that was scheduled for the warm-up, even if it starts afterward.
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
			pauses = 0
			continue
		}
		m.failedWith(w.err)
		notify.PauseUnless(m.stop, afterFailure.Delay(pauses))
		pauses++
	}
}

// pace schedules one caller's calls at fixed times, regardless of how long earlier calls took. A
// late caller catches up immediately, and latency is measured from the scheduled time to avoid
// coordinated omission (G. Tene, "How NOT to Measure Latency").
type pace struct {
	due   time.Time
	every time.Duration
}

// newPace returns a caller's schedule, staggered against the other callers, or nil if the rate is
// unlimited.
func newPace(c *config, caller int, start time.Time) *pace {
	if c.rate == 0 {
		return nil
	}
	mean, _ := c.keysPerCall()
	between := float64(time.Second) * mean / c.rate
	return &pace{
		due:   start.Add(time.Duration(between * float64(caller))),
		every: max(time.Duration(between*float64(c.callers)), 1),
	}
}

// next waits until the next call is due and returns its scheduled time, or zero if the run has
// stopped.
func (p *pace) next(stop <-chan struct{}) time.Time {
	due := p.due
	p.due = due.Add(p.every)
	if d := time.Until(due); d > 0 && !notify.PauseUnless(stop, d) {
		return time.Time{}
	}
	return due
}

// dueBetween returns how many of the calls that remain are scheduled in the given period.
func (p *pace) dueBetween(from, to time.Time) int64 {
	before := func(t time.Time) int64 { return max(0, int64((t.Sub(p.due)+p.every-1)/p.every)) }
	return before(to) - before(from)
}

type worker struct {
	m       *measurement
	caller  caller
	reached []uint64
	got     []number
	// w.failed is the number of keys that failed in the last call, and w.err is one of their
	// errors.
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

// prepare saves the state needed to verify a call. It runs before timing starts, so that it does
// not count as latency.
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

func (m *measurement) failedWith(err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.firstErr = cmp.Or(m.firstErr, err)
}

func (m *measurement) totals() (allocations, errs int64) {
	for i := range m.tallies {
		allocations += m.tallies[i].allocations.Load()
		errs += m.tallies[i].errors.Load()
	}
	return allocations, errs
}
