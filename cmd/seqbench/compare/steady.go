package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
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
	sampleEvery  = 500 * time.Millisecond
	// scrapeEvery spaces the reads of seqsvr's metrics in the saturated run, which the empty store is spared.
	scrapeEvery = 3 * time.Second
)

// steadySystems have a bulk path and settings for a long run.
var steadySystems = []string{"seqsvr", "seqsvr-exact", "redis-wait", "etcd", "postgres"}

type steadyOptions struct {
	names, flushes, snapshots     int
	duration, limit, prefillLimit time.Duration
	backup, requestIDs            bool
}

// steadyResult is one system's steady-state run. The figures of a step that was not reached are 0.
type steadyResult struct {
	EmptyRate          float64      `json:"empty_per_second"`
	EmptyP99           float64      `json:"empty_paced_p99_ms"`
	EmptyRounds        []emptyRound `json:"empty_rounds"`
	PrefillRate        float64      `json:"prefill_per_second"`
	FullRate           float64      `json:"full_per_second"`
	FullSeconds        float64      `json:"full_seconds"`
	FullP99            float64      `json:"full_paced_p99_ms"`
	FullPacedSeconds   float64      `json:"full_paced_seconds"`
	FullMissedSchedule bool         `json:"full_missed_schedule,omitempty"`
	FullSteal          float64      `json:"full_steal_percent"`
	FullPacedSteal     float64      `json:"full_paced_steal_percent"`
	BytesWritten       float64      `json:"bytes_written_per_number_and_node"`
	// The sizes are those of the largest node, in bytes.
	DataSize   int64        `json:"data_bytes"`
	PeakMemory memory       `json:"peak_memory"`
	Store      *storeResult `json:"store,omitempty"`
	// RequestIDs is set if the calls had an application's IDs. Baseline is then Redis's run without them.
	RequestIDs bool          `json:"request_ids,omitempty"`
	Baseline   *steadyResult `json:"without_request_ids,omitempty"`
}

// emptyRound is one measurement of a new, empty system.
type emptyRound struct {
	Rate       float64 `json:"per_second"`
	P99        float64 `json:"paced_p99_ms"`
	Steal      float64 `json:"steal_percent"`
	PacedSteal float64 `json:"paced_steal_percent"`
}

// addEmpty updates the figures for the empty store. The rate is a mean, like that of the full store's
// long run. The p99 is a median, because one stall decides that of a short run.
func (r *steadyResult) addEmpty(round emptyRound) {
	r.EmptyRounds = append(r.EmptyRounds, round)
	r.EmptyRate = 0
	for _, e := range r.EmptyRounds {
		r.EmptyRate += e.Rate / float64(len(r.EmptyRounds))
	}
	r.EmptyP99 = spreadOf(r.EmptyRounds, func(e emptyRound) float64 { return e.P99 }).median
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

// runSteady measures empty systems both before and after the full one, because the speed of a shared
// host drifts within minutes.
func (s *systemResults) runSteady(ctx context.Context, o *options, log func(string)) error {
	type step = func(*steadyRun, context.Context) error
	empty := slices.Repeat([]step{(*steadyRun).runEmpty}, o.rounds)
	s.Steady = &steadyResult{}
	var shortfalls error
	for _, measure := range slices.Concat(empty, []step{(*steadyRun).runFull}, empty) {
		box, err := newSandbox(o)
		if err != nil {
			return errors.Join(shortfalls, err)
		}
		r := &steadyRun{box: box, result: s.Steady, log: log}
		if err = r.start(ctx, s.system); err == nil {
			err = measure(r, ctx)
		}
		shortfalls = errors.Join(shortfalls, r.shortfalls)
		if err := errors.Join(err, box.close()); err != nil {
			return errors.Join(shortfalls, err)
		}
	}
	return shortfalls
}

func (r *steadyRun) start(ctx context.Context, s system) (err error) {
	r.box.longRun = true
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
	if err := r.measureRateAndLatency(ctx); err != nil {
		return err
	}
	if r.store == nil {
		return nil
	}
	if err := r.measureRestart(ctx); err != nil {
		return fmt.Errorf("restart: %w", err)
	}
	return nil
}

func (r *steadyRun) measureRateAndLatency(ctx context.Context) error {
	if err := r.measureFull(ctx); err != nil {
		return fmt.Errorf("full: %w", err)
	}
	paced, err := r.load(ctx, steadyRate, r.box.steady.duration/2, nil)
	if err != nil {
		return fmt.Errorf("full, paced: %w", err)
	}
	r.result.FullP99, r.result.FullPacedSteal = paced.Latency.P99/1e3, paced.steal
	r.result.FullPacedSeconds, r.result.FullMissedSchedule = paced.Seconds, paced.MissedSchedule
	r.log(fmt.Sprintf("full: p99 %s ms (steal %.0f%%)", figure(r.result.FullP99), paced.steal))
	return nil
}

func (r *steadyRun) runEmpty(ctx context.Context) error {
	settle(ctx, r.box, shortSettle)
	paced, err := r.load(ctx, steadyRate, r.box.duration, nil)
	if err != nil {
		return fmt.Errorf("empty, paced: %w", err)
	}
	saturated, err := r.load(ctx, 0, r.box.duration, nil)
	if err != nil {
		return fmt.Errorf("empty: %w", err)
	}
	round := emptyRound{Rate: saturated.PerSecond, P99: paced.Latency.P99 / 1e3, Steal: saturated.steal, PacedSteal: paced.steal}
	r.result.addEmpty(round)
	r.log(fmt.Sprintf("empty: %s/s (steal %.0f%%), p99 %s ms (steal %.0f%%)", figure(round.Rate), round.Steal, figure(round.P99), round.PacedSteal))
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
	var enough func(time.Duration) (bool, error)
	var backedUp atomic.Bool
	if r.store != nil {
		if err := r.store.begin(ctx); err != nil {
			return err
		}
		limit = max(o.duration, o.limit)
		var sampled time.Duration
		enough = func(elapsed time.Duration) (bool, error) {
			if elapsed < sampled+scrapeEvery {
				return false, nil
			}
			sampled = elapsed
			err := r.store.sample(ctx)
			return elapsed >= o.duration && r.store.result().reached(o) && backedUp.Load(), err
		}
	}
	// The disk's count includes the warm-up, so there is none here. The syncs charge delayed writes
	// to the step that caused them.
	syscall.Sync()
	before, err := diskWritten(r.box.dir)
	if err != nil {
		return err
	}
	var backup sync.WaitGroup
	var backupErr error
	backup.Go(func() {
		defer backedUp.Store(true)
		if r.store != nil && o.backup {
			backupErr = r.store.backUp(ctx, limit)
		}
	})
	report, err := r.drive(ctx, bench.Load{Duration: limit}, enough)
	backup.Wait()
	if err := errors.Join(err, backupErr); err != nil {
		return err
	}
	r.result.FullRate, r.result.FullSeconds, r.result.FullSteal = report.PerSecond, report.Seconds, report.steal
	syscall.Sync()
	after, err := diskWritten(r.box.dir)
	if err != nil {
		return err
	}
	r.result.BytesWritten = float64(after-before) / float64(r.box.nodes()) / float64(report.Allocations)
	r.log(fmt.Sprintf("full: %s/s for %.0f s (steal %.0f%%), %s bytes per number and node",
		figure(report.PerSecond), report.Seconds, report.steal, figure(r.result.BytesWritten)))
	if r.store != nil {
		r.result.Store = r.store.result()
		if !r.result.Store.reached(o) {
			r.shortfalls = errors.Join(r.shortfalls, fmt.Errorf("a node did only %d of %d flushes and %d of %d snapshots within --steady-limit %v",
				r.result.Store.Flushes, o.flushes, r.result.Store.Snapshots, o.snapshots, o.limit))
		}
	}
	r.result.DataSize, err = r.box.largestData()
	return err
}

// measureRestart lets the log grow until a node is close to a flush, and then kills that node.
func (r *steadyRun) measureRestart(ctx context.Context) error {
	result := r.result.Store
	_, err := r.load(ctx, 0, r.box.steady.duration, func(time.Duration) (bool, error) {
		err := r.store.sample(ctx)
		_, unflushed := r.store.fullest()
		return unflushed >= result.PeakUnflushed*9/10, err
	})
	if err != nil {
		return err
	}
	if err := r.store.sample(ctx); err != nil {
		return err
	}
	node, unflushed := r.store.fullest()
	took, err := r.store.restart(ctx, node)
	if err != nil {
		return err
	}
	result.UnflushedAtKill, result.Restart = unflushed, took.Seconds()
	r.log(fmt.Sprintf("restart: %s s with %s unflushed keys", figure(result.Restart), commas(unflushed)))
	return nil
}

// steadyLoad is the result of one load.
type steadyLoad struct {
	*bench.Report
	steal float64
}

// load is drive after a warm-up. A rate of 0 saturates the system.
func (r *steadyRun) load(ctx context.Context, rate float64, limit time.Duration, enough func(time.Duration) (bool, error)) (*steadyLoad, error) {
	return r.drive(ctx, bench.Load{Rate: rate, Warmup: steadyWarmup, Duration: limit}, enough)
}

// drive uses all names uniformly, for the load's duration or until enough, if set, returns true.
// It records the servers' memory meanwhile.
func (r *steadyRun) drive(ctx context.Context, l bench.Load, enough func(elapsed time.Duration) (bool, error)) (*steadyLoad, error) {
	r.seed++
	l.FirstKey, l.Keys, l.Callers, l.Seed, l.NoVerify = steadyFirstKey, r.box.steady.names, r.box.callers, r.seed, true
	loadCtx, stopLoad := context.WithCancel(ctx)
	defer stopLoad()
	var watchErr error
	l.Observe = func(done <-chan struct{}) {
		defer stopLoad()
		watchErr = r.watch(loadCtx, done, enough)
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

func (r *steadyRun) watch(ctx context.Context, done <-chan struct{}, enough func(time.Duration) (bool, error)) error {
	began := time.Now()
	for notify.Pause(ctx, sampleEvery) {
		if err := r.box.raisePeak(&r.result.PeakMemory); err != nil {
			return err
		}
		if enough != nil {
			stop, err := enough(time.Since(began))
			if stop || err != nil {
				return err
			}
		}
		select {
		case <-done:
			return nil
		default:
		}
	}
	return nil
}
