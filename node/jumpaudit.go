package node

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/allocsvr/dispatch"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// This file turns an AllocSvr's large advances into entries of the cluster's audit log.
//
// That log is small, and an application may make large advances all day. Each user therefore gets a
// burst of separate entries, and after that one summary at a time.

const (
	// A user can cause burst entries of each kind at once, and regains one every refill.
	burst  = 20
	refill = 10 * time.Minute

	jobsKept   = 64
	queueMax   = 256
	retryPause = time.Second
)

// source is what shares an allowance of entries.
type source struct {
	user, kind string
	refused    bool
}

type allowance struct {
	spent int
	// held sums up the jumps that have no entry yet. Its Count is 0 if there are none.
	held dispatch.Jump
}

// jumpAuditor queues audit entries, and sends them in the background.
type jumpAuditor struct {
	log   *zap.Logger
	queue chan *seqpb.Event
	stop  func()

	mu         sync.Mutex
	allowances map[source]*allowance
	jobs       []string // the IDs of the latest jobs
}

// startJumpAuditor returns an auditor that passes its entries to record. It repeats a failed call, which is safe
// because the audit log ignores duplicates.
func startJumpAuditor(record func(context.Context, *seqpb.Event) error, log *zap.Logger) *jumpAuditor {
	a := &jumpAuditor{log: log, queue: make(chan *seqpb.Event, queueMax), allowances: map[source]*allowance{}}
	a.stop = notify.Background(context.Background(), func(ctx context.Context) {
		for {
			select {
			case e := <-a.queue:
				for record(ctx, e) != nil && notify.Pause(ctx, retryPause) {
				}
			case <-ctx.Done():
				return
			}
		}
	}, func(ctx context.Context) {
		for notify.Pause(ctx, refill) {
			a.refill()
		}
	})
	return a
}

// Close stops the auditor. Entries that were not sent remain only in the node's log.
func (a *jumpAuditor) Close() {
	a.stop()
	a.refill()
}

// Note records a jump. It never blocks.
func (a *jumpAuditor) Note(j dispatch.Jump) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if j.Job.ID != "" && !j.Refused {
		if slices.Contains(a.jobs, j.Job.ID) {
			return
		}
		a.jobs = append(a.jobs[max(0, len(a.jobs)+1-jobsKept):], j.Job.ID)
	}
	from := source{user: j.Caller.User, kind: j.Job.Kind, refused: j.Refused}
	left := a.allowances[from]
	if left == nil {
		left = &allowance{}
		a.allowances[from] = left
	}
	if left.spent < burst {
		left.spent++
		a.emit(&j)
		return
	}
	count := left.held.Count + j.Count
	if left.held.Count == 0 || j.To-j.From > left.held.To-left.held.From {
		left.held = j
	}
	left.held.Count = count
}

func (a *jumpAuditor) refill() {
	a.mu.Lock()
	defer a.mu.Unlock()
	for from, left := range a.allowances {
		if left.held.Count > 0 {
			a.emit(&left.held)
			left.held = dispatch.Jump{}
		} else if left.spent--; left.spent == 0 {
			delete(a.allowances, from)
		}
	}
}

func (a *jumpAuditor) emit(j *dispatch.Jump) {
	e := entryOf(j)
	a.log.Info("audited a counter jump", zap.String("event", e.Kind), zap.String("about", e.About), zap.String("user", e.User),
		zap.String("from", e.From), zap.String("detail", e.Detail))
	select {
	case a.queue <- e:
	default: // The stores have been unreachable for long, and the line above must do.
	}
}

func entryOf(j *dispatch.Jump) *seqpb.Event {
	e := &seqpb.Event{
		TimeMs: uint64(time.Now().UnixMilli()), Kind: "advance", About: j.Space + " " + j.Key,
		User: j.Caller.User, From: j.Caller.Addr, Failed: j.Refused, Detail: fmt.Sprintf("from %d to %d", j.From, j.To),
	}
	switch {
	case j.Refused:
		e.Detail = "refused by max_jump: " + e.Detail
	case j.Forced:
		e.Detail += ", forced past max_jump"
	}
	switch {
	case j.Job.ID != "" && !j.Refused:
		e.Kind, e.About = j.Job.Kind, j.Job.ID
		e.Detail = fmt.Sprintf("%s; for example %s, in space %s", j.Job.Summary, e.Detail, j.Space)
	case j.Count > 1:
		e.Detail += fmt.Sprintf(", the largest of %d", j.Count)
	}
	return e
}
