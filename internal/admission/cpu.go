package admission

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
)

// Go's scheduler has no priorities: a heartbeat waits behind every runnable goroutine. So once the
// scheduling delay rises, requests take turns. Only a few are runnable at a time, and the others are
// parked at a Gate. The next one is admitted as soon as one runs, so no processor idles, and a delay
// that other processes cause refuses nothing.

// NeedsTurn reports whether work with the given number of keys must call Turn. Large work always must,
// because a burst of it would delay heartbeats before any delay was measured.
func (n *Node) NeedsTurn(keys int) bool {
	return n.lag.read() > lagMax || keys > turnCost || n.turns.full()
}

// Turn returns when the work may use the CPU. It calls beforeWait only if it has to block.
//
// Large work may be preempted, so it gets room that it must leave before it blocks or ends. At most one
// piece of it thus runs on each processor. Other work gets the zero Room.
func (n *Node) Turn(work Work, beforeWait func() context.Context) (_ Room, err error) {
	large := work.Keys > turnCost
	work.Keys = min(work.Keys+requestCost, turnCost)
	room, ok := n.turns.TryTake(work.Keys)
	if !ok {
		n.slowDown()
		if room, err = n.turns.Wait(beforeWait(), work); err != nil {
			return Room{}, err
		}
	}
	if ok && large && n.lag.read() <= lagMax {
		return room, nil
	}
	runtime.Gosched() // Everything that is runnable now goes first.
	if large {
		return room, nil
	}
	room.Leave()
	return Room{}, nil
}

// AwaitPoll paces polls for routes while allocations are congested. A client may poll whenever a reply is
// late, and would take the CPU that this reply needs. A refusal would only send them to the next node.
func (n *Node) AwaitPoll(ctx context.Context, work Work) error {
	if !n.Congested(Allocation) {
		return nil
	}
	return n.polls.pace(ctx, work, func() time.Duration { return pollRest })
}

// AfterRunQueue returns the time once all runnable goroutines have had a turn. Call it after a timer, to see the
// scheduling delay: a timer's goroutine jumps the queue, unlike one that the network has woken.
func AfterRunQueue() time.Time {
	runtime.Gosched()
	return time.Now()
}

// lagProbe measures how long a goroutine waits for a processor. It does so only while it is being read.
type lagProbe struct {
	// mean is the moving average of the delay.
	mean atomic.Int64
	// armed is set from the start of the timer to the end of its measurement.
	armed atomic.Bool

	mu    sync.Mutex // guards the fields below
	timer *time.Timer
	due   time.Time
}

func (p *lagProbe) read() time.Duration {
	if !p.armed.Load() && p.armed.CompareAndSwap(false, true) {
		p.arm()
	}
	return time.Duration(p.mean.Load())
}

func (p *lagProbe) arm() {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	if now.Sub(p.due) > forgetAfter {
		p.mean.Store(0)
	}
	p.due = now.Add(lagProbeEvery)
	if p.timer == nil {
		p.timer = time.AfterFunc(lagProbeEvery, p.measure)
	} else {
		p.timer.Reset(lagProbeEvery)
	}
}

func (p *lagProbe) measure() {
	now := AfterRunQueue()
	p.mu.Lock()
	defer p.mu.Unlock()
	mean := time.Duration(p.mean.Load())
	mean += (now.Sub(p.due) - mean) / 4
	p.mean.Store(int64(mean))
	p.armed.Store(false)
}
