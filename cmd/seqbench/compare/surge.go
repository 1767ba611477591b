package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/cmd/internal/bench"
	"github.com/seqsvr/seqsvr/internal/notify"
)

// The surge workload offers group messages at multiples of a system's own capacity.
const (
	surgeWorkload  = "surge"
	surgeGroups    = 500
	surgeGroupSize = 100
	surgeDeadline  = time.Second
	// surgeLead is the unmeasured start of each load. After one deadline, any queue has its lasting length.
	surgeLead = surgeDeadline
	// surgeClients is the number of seqsvr's clients, and surgePool that of Redis's connections. Redis must
	// answer a full pool well within the deadline, or it would serve nothing.
	surgeClients = 20
	surgePool    = 100
)

var surgeMultiples = []float64{0.5, 1, 1.5, 3, 10}

// surgeResult has rates in numbers per second.
type surgeResult struct {
	Capacity float64 `json:"capacity"`
	// Loads has an entry for each of surgeMultiples.
	Loads []surgeLoad `json:"loads"`
}

type surgeLoad struct {
	Offered float64 `json:"offered"`
	// Served counts only the messages that got all their numbers before their deadline.
	Served float64 `json:"served"`
}

// A groupSender allocates a number for each member of the nth message's group.
type groupSender func(ctx context.Context, n int) error

// surger is a deployment with a client that sheds load.
type surger interface {
	// groupSender returns a client that sends to the groups in turn.
	groupSender(ctx context.Context, groups [][]string) (groupSender, error)
}

func surgeName(i int) string { return fmt.Sprint("member-", i) }

func surgeTest(ctx context.Context, box *sandbox, running deployment, d bench.Driver) (*surgeResult, error) {
	system, ok := running.(surger)
	if !ok {
		return nil, errors.New("this system has no client that sheds load: use seqsvr or replicated Redis")
	}
	names := make([]string, surgeGroups*surgeGroupSize)
	for i := range names {
		names[i] = surgeName(i)
	}
	// New names cost more, and would lower the capacity alone.
	fill := func(names []string) error { return d(names, make([]uint64, len(names))) }
	if err := fillInBatches(ctx, len(names), usersBatch, surgeName, fill); err != nil {
		return nil, fmt.Errorf("fill: %w", err)
	}
	send, err := system.groupSender(ctx, slices.Collect(slices.Chunk(names, surgeGroupSize)))
	if err != nil {
		return nil, err
	}
	r := &surgeResult{}
	if r.Capacity, err = send.capacity(ctx, min(box.callers, surgePool), box.duration); err != nil {
		return nil, fmt.Errorf("capacity: %w", err)
	}
	for _, multiple := range surgeMultiples {
		r.Loads = append(r.Loads, send.offer(ctx, multiple*r.Capacity, box.duration))
	}
	return r, ctx.Err()
}

// surgeMeter counts the messages of a load's measured time. It ignores later ones, because a queue that
// drains after the load would inflate the rate.
type surgeMeter struct {
	from, until time.Time
	messages    atomic.Int64
}

func newSurgeMeter(duration time.Duration) *surgeMeter {
	from := time.Now().Add(surgeLead)
	return &surgeMeter{from: from, until: from.Add(duration)}
}

func (m *surgeMeter) count() {
	if now := time.Now(); !now.Before(m.from) && now.Before(m.until) {
		m.messages.Add(1)
	}
}

func (m *surgeMeter) rate() float64 {
	return float64(m.messages.Load()) * surgeGroupSize / m.until.Sub(m.from).Seconds()
}

// capacity returns the rate of callers that wait for their replies. No call may fail.
func (send groupSender) capacity(ctx context.Context, callers int, duration time.Duration) (float64, error) {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	served := newSurgeMeter(duration)
	var running sync.WaitGroup
	for caller := range callers {
		running.Go(func() {
			for n := caller; ctx.Err() == nil && time.Now().Before(served.until); n += callers {
				if err := send(ctx, n); err != nil {
					fail(err)
					return
				}
				served.count()
			}
		})
	}
	running.Wait()
	if served.rate() == 0 {
		fail(fmt.Errorf("--duration %v is too short for a call", duration))
	}
	return served.rate(), context.Cause(ctx)
}

// offer sends messages on a schedule, whatever became of earlier ones, and retries none. A deadline runs
// from when its message was due.
func (send groupSender) offer(ctx context.Context, rate float64, duration time.Duration) surgeLoad {
	interval := time.Duration(float64(time.Second) * surgeGroupSize / rate)
	offered, served := newSurgeMeter(duration), newSurgeMeter(duration)
	var calls sync.WaitGroup
	began := time.Now()
	for n := 0; ctx.Err() == nil && time.Now().Before(offered.until); n++ {
		due := began.Add(time.Duration(n) * interval)
		if wait := time.Until(due); wait > 0 {
			notify.Pause(ctx, wait)
		}
		offered.count()
		calls.Go(func() {
			deadline := due.Add(surgeDeadline)
			ctx, cancel := context.WithDeadline(ctx, deadline)
			defer cancel()
			if send(ctx, n) == nil && time.Now().Before(deadline) {
				served.count()
			}
		})
	}
	calls.Wait()
	return surgeLoad{offered.rate(), served.rate()}
}

func (s *seqsvrCluster) groupSender(ctx context.Context, groups [][]string) (groupSender, error) {
	var clients []*client.Client
	for range surgeClients {
		c, err := s.dial(ctx)
		if err != nil {
			return nil, err
		}
		clients = append(clients, c)
	}
	var requests [][]client.Request
	for _, names := range groups {
		requests = append(requests, requestsFor(names))
	}
	return func(ctx context.Context, n int) error {
		_, err := clients[n%len(clients)].AllocMany(ctx, requests[n%len(requests)])
		return err
	}, nil
}

var errPoolFull = errors.New("all connections are in use")

// groupSender lets a late call finish, so that the pool keeps its connections.
func (r redisReplicated) groupSender(_ context.Context, groups [][]string) (groupSender, error) {
	c := dialRedis(r.box, 0, 2*callTimeout)
	pool := make(chan struct{}, surgePool)
	return func(ctx context.Context, n int) error {
		if !notify.Take(pool) {
			return errPoolFull
		}
		defer func() { <-pool }()
		return r.increment(ctx, c, callTimeout, groups[n%len(groups)], make([]uint64, surgeGroupSize))
	}, nil
}
