package main

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"time"

	"github.com/seqsvr/seqsvr/cmd/internal/bench"
	"github.com/seqsvr/seqsvr/internal/notify"
)

type workload struct {
	Name  string `json:"name"`
	Title string `json:"title"`
	load  bench.Load
	// requestIDs gives each number an ID, as an application would.
	requestIDs bool
}

// The workloads run in this order. All names have the same length, and only the uids are used by more
// than one workload.
var workloads = []workload{
	{Name: "warm", Title: "100,000 warm names", load: bench.Load{FirstKey: 1e10, Keys: 100_000, Touch: true}},
	{Name: "zipf", Title: "Zipf over 2 million names, cold start", load: bench.Load{FirstKey: 2e10, Keys: 2_000_000, Dist: "zipf"}},
	{Name: "chat", Title: "Chat", load: bench.Load{FirstKey: 4e10, Keys: 1_000_000, Dist: "zipf", Workload: "chat"}},
	{Name: "chat-paced", Title: "Chat at 2,000/s", load: bench.Load{FirstKey: 6e10, Keys: 1_000_000, Dist: "zipf", Workload: "chat", Rate: 2000}},
	{Name: "chat-ids-paced", Title: "Chat with request IDs at 2,000/s", requestIDs: true, load: bench.Load{FirstKey: 8e10, Keys: 1_000_000, Dist: "zipf", Workload: "chat", Rate: 2000}},
	{Name: "new", Title: "Only new names", load: bench.Load{FirstKey: 5e10, Keys: 1 << 30, Dist: "unique", NoVerify: true}},
	{Name: "users-paced", Title: "Many users at 20,000/s", load: bench.Load{FirstKey: usersFirstKey, UIDs: true, NoVerify: true, Rate: 20_000}},
	{Name: "users", Title: "Many users", load: bench.Load{FirstKey: usersFirstKey, UIDs: true, NoVerify: true}},
	{Name: "users-ids-paced", Title: "Many users with request IDs at 20,000/s", requestIDs: true, load: bench.Load{FirstKey: usersFirstKey, UIDs: true, NoVerify: true, Rate: 20_000}},
	{Name: "users-ids", Title: "Many users with request IDs", requestIDs: true, load: bench.Load{FirstKey: usersFirstKey, UIDs: true, NoVerify: true}},
}

func workloadNames() (names []string) {
	for _, w := range workloads {
		names = append(names, w.Name)
	}
	return append(names, killWorkload, lossWorkload, steadyWorkload, pushWorkload, surgeWorkload, messagesWorkload)
}

// sample is one round of one workload on one system.
type sample struct {
	PerSecond float64 `json:"per_second"`
	P50       float64 `json:"p50_ms"`
	P99       float64 `json:"p99_ms"`
	P999      float64 `json:"p99_9_ms"`
	CPU       float64 `json:"server_cpu_us_per_number"`
	// DatabaseCPU is the part of CPU that the primary database used. It is measured only for stored messages.
	DatabaseCPU float64 `json:"database_cpu_us_per_message,omitempty"`
	// RepeatedCalls counts the calls to store a message that failed and were repeated, also outside the measured time.
	RepeatedCalls int `json:"repeated_calls,omitempty"`
	// StoreOperations is per number. It is measured only for seqsvr's users workloads.
	StoreOperations *float64 `json:"store_operations_per_number,omitempty"`
	// MissedSchedule is set if the system fell behind a paced workload.
	MissedSchedule bool `json:"missed_schedule,omitempty"`
}

func (w workload) measure(ctx context.Context, o *options, box *sandbox, running deployment, d bench.Driver, round int) (sample, error) {
	l := w.load
	l.Callers, l.Warmup, l.Duration, l.Seed = o.callers, o.warmup, o.duration, uint64(round)
	if l.Dist == "unique" {
		d = expectOnes(d)
	}
	settleLimit := shortSettle
	if l.UIDs {
		settleLimit = usersSettle
		if err := fillUsers(ctx, box, running, d); err != nil {
			return sample{}, err
		}
		l.Keys, d = o.users, expectPrefilled(d)
	}
	cluster, isSeqsvr := running.(*seqsvrCluster)
	countsOperations := l.UIDs && isSeqsvr && cluster.servesMetrics()
	var before, after work
	var errBefore, errAfter error
	l.Observe = func(done <-chan struct{}) {
		before, errBefore = workOf(ctx, box, countsOperations)
		<-done
		after, errAfter = workOf(ctx, box, countsOperations)
	}
	l.Prepared = func() { settle(ctx, box, settleLimit) }
	r, err := bench.Run(ctx, d, l)
	switch err = errors.Join(err, errBefore, errAfter, ctx.Err()); {
	case err != nil:
		return sample{}, err
	case r.FirstError != "":
		return sample{}, fmt.Errorf("calls failed, the first: %s", r.FirstError)
	case r.Allocations == 0 && r.MissedSchedule:
		return sample{}, errors.New("the system never caught up with the calls of the warm-up: lower --warmup")
	case r.Allocations == 0:
		return sample{}, errors.New("no call was measured: raise --duration")
	}
	s := sample{
		PerSecond: r.PerSecond, P50: r.Latency.P50 / 1e3, P99: r.Latency.P99 / 1e3, P999: r.Latency.P999 / 1e3,
		CPU: float64((after.cpu - before.cpu).Microseconds()) / float64(r.Allocations), MissedSchedule: r.MissedSchedule,
	}
	if countsOperations {
		s.StoreOperations = new(float64(after.operations-before.operations) / float64(r.Allocations))
	}
	return s, nil
}

// work is what the servers have done since they started.
type work struct {
	cpu        time.Duration
	operations int
}

func workOf(ctx context.Context, box *sandbox, withOperations bool) (w work, err error) {
	w.cpu, err = box.cpuTime()
	if err == nil && withOperations {
		w.operations, err = storeOperations(ctx, box)
	}
	return w, err
}

const shortSettle = 2 * time.Second

// settle waits until the servers are nearly idle, so that background work left by earlier load does
// not distort the next measurement. It gives up after limit.
func settle(ctx context.Context, box *sandbox, limit time.Duration) {
	const interval = 100 * time.Millisecond
	runtime.GC()
	for range limit / interval {
		before, _ := box.cpuTime()
		notify.Pause(ctx, interval)
		if after, _ := box.cpuTime(); after-before <= interval/5 {
			return
		}
	}
}

// expectOnes wraps a driver to check that every result is 1, as it must be if each key is used only
// once.
func expectOnes(d bench.Driver) bench.Driver {
	return func(names []string, numbers []uint64) error {
		if err := d(names, numbers); err != nil {
			return err
		}
		for i, n := range numbers {
			if n != 1 {
				return fmt.Errorf("new name %s got %d, want 1", names[i], n)
			}
		}
		return nil
	}
}
