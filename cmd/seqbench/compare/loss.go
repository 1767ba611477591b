package main

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seqsvr/seqsvr/cmd/internal/bench"
	"github.com/seqsvr/seqsvr/internal/notify"
)

// The loss workload kills the leader of a system that holds all users, and records every second.
const (
	lossWorkload = "loss"
	lossRate     = 20_000
	// lossLead is the time before the kill.
	lossLead = 5 * time.Second
)

// second describes the calls that succeeded in one second.
type second struct {
	Numbers int `json:"numbers"`
	// P99 counts from when a call was due, and includes its retries. It is 0 without numbers.
	P99 float64 `json:"p99_ms"`
}

func lossTest(ctx context.Context, box *sandbox, d deployment, fill bench.Driver) ([]second, error) {
	if err := fillUsers(ctx, box, d, fill); err != nil {
		return nil, err
	}
	settle(ctx, box, usersSettle)
	victim, err := d.victim(ctx)
	if err != nil {
		return nil, err
	}
	driver, err := d.connect(ctx, killTimeout)
	if err != nil {
		return nil, err
	}
	var killer sync.WaitGroup
	killer.Go(func() {
		if notify.Pause(ctx, lossLead) {
			victim.kill()
		}
	})
	series, err := recordSeconds(ctx, box.options, driver)
	killer.Wait()
	return series, errors.Join(err, box.checkAlive())
}

// recordSeconds sends calls on a fixed schedule, and repeats each until it succeeds. Unlike in
// bench.Run, the callers share the schedule, so one that waits for a lost key delays no other call.
func recordSeconds(ctx context.Context, o *options, d bench.Driver) ([]second, error) {
	latencies := make([][]time.Duration, (lossLead+o.lossDuration)/time.Second)
	var mu sync.Mutex
	var sent atomic.Int64
	var restarted atomic.Bool
	began := time.Now()
	running, stop := context.WithTimeout(ctx, lossLead+o.lossDuration)
	defer stop()
	d = retrying(running, d)
	var callers sync.WaitGroup
	for caller := range o.callers {
		callers.Go(func() {
			random := rand.New(rand.NewPCG(1, uint64(caller)))
			names, numbers := make([]string, 1), make([]uint64, 1)
			for running.Err() == nil {
				due := time.Duration(sent.Add(1)-1) * (time.Second / lossRate)
				if wait := due - time.Since(began); wait > 0 && !notify.Pause(running, wait) {
					return
				}
				names[0] = userName(random.IntN(o.users))
				if d(names, numbers) != nil {
					return
				}
				if numbers[0] <= 1 {
					restarted.Store(true)
				}
				now := time.Since(began)
				if i := int(now / time.Second); i < len(latencies) {
					mu.Lock()
					latencies[i] = append(latencies[i], now-due)
					mu.Unlock()
				}
			}
		})
	}
	callers.Wait()
	if restarted.Load() {
		return nil, errors.New("a filled counter started again at 1")
	}
	series := make([]second, len(latencies))
	for i, all := range latencies {
		if slices.Sort(all); len(all) > 0 {
			series[i] = second{len(all), all[len(all)*99/100].Seconds() * 1000}
		}
	}
	return series, ctx.Err()
}
