package main

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/seqsvr/seqsvr/cmd/internal/bench"
	"github.com/seqsvr/seqsvr/internal/notify"
)

const (
	steadyWorkload = "steady"
	steadyFirstKey = 7e10
	steadyRate     = 5000
	steadyWarmup   = time.Second
	// steadySettle limits the wait for the background work that the prefill leaves.
	steadySettle = 30 * time.Second
	// scrapeEvery spaces the reads of seqsvr's metrics in the saturated run.
	scrapeEvery = 3 * time.Second
)

// steadySystems have a bulk path for the prefill.
var steadySystems = []string{"seqsvr", "seqsvr-exact", "redis-wait", "postgres"}

type steadyOptions struct {
	names, flushes                int
	duration, limit, prefillLimit time.Duration
	requestIDs                    bool
}

// steadyResult is one system's steady-state run. The figures of a step that was not reached are 0.
type steadyResult struct {
	PrefillRate        float64 `json:"prefill_per_second"`
	FullRate           float64 `json:"full_per_second"`
	FullSeconds        float64 `json:"full_seconds"`
	FullP99            float64 `json:"full_paced_p99_ms"`
	FullPacedSeconds   float64 `json:"full_paced_seconds"`
	FullMissedSchedule bool    `json:"full_missed_schedule,omitempty"`
	FullSteal          float64 `json:"full_steal_percent"`
	FullPacedSteal     float64 `json:"full_paced_steal_percent"`
	// RequestIDs is set if the calls had an application's IDs. Baseline is then Redis's run without them.
	RequestIDs bool          `json:"request_ids,omitempty"`
	Baseline   *steadyResult `json:"without_request_ids,omitempty"`
}

// steadyRun measures a system that has just been started.
type steadyRun struct {
	box     *sandbox
	running deployment
	driver  bench.Driver
	// plain is the driver without request IDs, if driver sends them.
	plain bench.Driver
	// store is nil unless the system is seqsvr.
	store  *storeWatch
	result *steadyResult
	log    func(string)
	seed   uint64
	// shortfalls make the run incomplete, but do not end it, because it takes long to repeat.
	shortfalls error
}

func (s *systemResults) runSteady(ctx context.Context, o *options, log func(string)) error {
	box, err := newSandbox(o)
	if err != nil {
		return err
	}
	s.Steady = &steadyResult{}
	r := &steadyRun{box: box, result: s.Steady, log: log}
	if err = r.start(ctx, s.system); err == nil {
		err = r.runFull(ctx)
	}
	return errors.Join(r.shortfalls, err, box.close())
}

func (r *steadyRun) start(ctx context.Context, s system) (err error) {
	if err := awaitIdleDisk(ctx, r.box.dir, steadySettle); err != nil {
		return err
	}
	r.running, r.driver, err = s.startServing(ctx, r.box)
	if d, ok := r.running.(deduplicator); ok && r.box.steady.requestIDs {
		r.plain, r.driver, r.result.RequestIDs = r.driver, d.withRequestIDs(ctx), true
	}
	if _, ok := r.running.(*seqsvrCluster); ok {
		r.store = &storeWatch{box: r.box}
	}
	return err
}

func (r *steadyRun) runFull(ctx context.Context) error {
	if err := r.prefill(ctx, r.running.(prefiller)); err != nil {
		return fmt.Errorf("prefill: %w", err)
	}
	if r.plain != nil && r.store == nil {
		r.result.Baseline = &steadyResult{PrefillRate: r.result.PrefillRate}
		baseline := &steadyRun{
			box: r.box, driver: expectPrefilled(r.plain), result: r.result.Baseline,
			log: func(text string) { r.log("without request IDs: " + text) },
		}
		if err := baseline.measureRateAndLatency(ctx); err != nil {
			return err
		}
		r.seed, r.shortfalls = baseline.seed, baseline.shortfalls
	}
	return r.measureRateAndLatency(ctx)
}

func (r *steadyRun) measureRateAndLatency(ctx context.Context) error {
	if err := r.measureFull(ctx); err != nil {
		return fmt.Errorf("full: %w", err)
	}
	paced, err := r.drive(ctx, bench.Load{Rate: steadyRate, Warmup: steadyWarmup, Duration: r.box.steady.duration / 2}, nil)
	if err != nil {
		return fmt.Errorf("full, paced: %w", err)
	}
	r.result.FullP99, r.result.FullPacedSteal = paced.Latency.P99/1e3, paced.steal
	r.result.FullPacedSeconds, r.result.FullMissedSchedule = paced.Seconds, paced.MissedSchedule
	r.log(fmt.Sprintf("full: p99 %s ms (steal %.0f%%)", figure(r.result.FullP99), paced.steal))
	return nil
}

func (r *steadyRun) prefill(ctx context.Context, p prefiller) error {
	o := r.box.steady
	limited, cancel := context.WithTimeout(ctx, o.prefillLimit)
	defer cancel()
	began := time.Now()
	err := p.prefill(limited, o.names)
	if err != nil && limited.Err() != nil {
		return fmt.Errorf("not done within --prefill-limit %v: %w", o.prefillLimit, err)
	}
	if err != nil {
		return err
	}
	r.result.PrefillRate = float64(o.names) / time.Since(began).Seconds()
	r.log(fmt.Sprintf("prefill: %s/s", figure(r.result.PrefillRate)))
	r.driver = expectPrefilled(r.driver)
	settle(ctx, r.box, steadySettle)
	return nil
}

func (r *steadyRun) measureFull(ctx context.Context) error {
	o := r.box.steady
	limit := o.duration
	var observe func(context.Context, <-chan struct{}) error
	if r.store != nil {
		if err := r.store.begin(ctx); err != nil {
			return err
		}
		limit, observe = max(o.duration, o.limit), r.awaitFlushes
	}
	syscall.Sync() // Otherwise the run would pay for the delayed writes of the step before it.
	report, err := r.drive(ctx, bench.Load{Duration: limit}, observe)
	if err != nil {
		return err
	}
	syscall.Sync()
	r.result.FullRate, r.result.FullSeconds, r.result.FullSteal = report.PerSecond, report.Seconds, report.steal
	r.log(fmt.Sprintf("full: %s/s for %.0f s (steal %.0f%%)", figure(report.PerSecond), report.Seconds, report.steal))
	if r.store != nil && r.store.flushes() < o.flushes {
		r.shortfalls = errors.Join(r.shortfalls, fmt.Errorf("a node did only %d of %d flushes within --steady-limit %v", r.store.flushes(), o.flushes, o.limit))
	}
	return nil
}

// awaitFlushes returns when the run is long enough and every node has done its flushes, or when done is closed.
func (r *steadyRun) awaitFlushes(ctx context.Context, done <-chan struct{}) error {
	o, began := r.box.steady, time.Now()
	for time.Since(began) < o.duration || r.store.flushes() < o.flushes {
		if !notify.PauseUnless(done, scrapeEvery) {
			return r.store.sample(ctx)
		}
		if err := r.store.sample(ctx); err != nil {
			return err
		}
	}
	return nil
}

// steadyLoad is the result of one load.
type steadyLoad struct {
	*bench.Report
	steal float64
}

// drive uses all names uniformly, for the load's duration or until observe, if set, returns.
func (r *steadyRun) drive(ctx context.Context, l bench.Load, observe func(context.Context, <-chan struct{}) error) (*steadyLoad, error) {
	r.seed++
	l.FirstKey, l.Keys, l.Callers, l.Seed, l.NoVerify = steadyFirstKey, r.box.steady.names, r.box.callers, r.seed, true
	loadCtx, stopLoad := context.WithCancel(ctx)
	defer stopLoad()
	var watchErr error
	if observe != nil {
		l.Observe = func(done <-chan struct{}) {
			defer stopLoad()
			watchErr = observe(loadCtx, done)
		}
	}
	before, beforeErr := machineCPU()
	report, err := bench.Run(loadCtx, r.driver, l)
	after, afterErr := machineCPU()
	err = errors.Join(err, watchErr, beforeErr, afterErr, ctx.Err())
	if err != nil {
		return nil, err
	}
	if report.FirstError != "" {
		r.shortfalls = errors.Join(r.shortfalls, fmt.Errorf("%d measured calls failed, the first failure: %s", report.Errors, report.FirstError))
	}
	if report.Allocations == 0 {
		return nil, errors.New("no call was measured: raise the duration")
	}
	return &steadyLoad{Report: report, steal: stealPercent(before, after)}, nil
}
