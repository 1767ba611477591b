package sim

import (
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/chaos/history"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// takeoverSteps are the messages with which a new owner takes over a lost section.
var takeoverSteps = []handoverStep{
	{name: "assignment", is: directiveWith(func(d *seqpb.Directive) bool { return len(d.Lost) > 0 })},
	{name: "grant", is: requestWith(state.OpTakeOver)},
	{name: "reply to the grant", is: replyTo(state.OpTakeOver)},
	{name: "scan", is: isGrantedScan},
	{name: "page", is: isGrantedPage},
}

var (
	isGrantedScan = carries(func(q *seqpb.ReadRequest) bool { return q.Granted != nil })
	isGrantedPage = carries(func(rep *seqpb.ReadReply) bool { return rep.Granted != nil })
)

// injectBrokenTakeover loses an AllocSvr's machine. At one step of the takeover, it delays that step's
// message or kills the new owner.
func injectBrokenTakeover(x *nemesis) bool {
	step := takeoverSteps[x.r.Below(len(takeoverSteps))]
	kill, lose := x.r.Chance(0.6), x.r.Chance(0.5)
	pause := x.r.Between(10*time.Millisecond, 800*time.Millisecond)
	id, ok := x.alloc()
	if !ok {
		return false
	}
	allocs := x.c.runningOf(x.c.setOf(id))
	hosts := append(slices.Clone(allocs), "hook")
	if !x.quiet(hosts) {
		return false
	}
	end := x.begin(history.Fault{Name: "broken-takeover", Node: id, Losses: 2}, hosts...)
	x.c.crashAlloc(id, true)
	x.c.startAlloc(id)
	resume := make(chan struct{})
	reached := x.c.catch(step, allocs, resume)
	x.wg.Go(func() {
		defer end()
		defer close(resume)
		defer x.c.net.Hook(nil)
		select {
		case victim := <-reached:
			x.c.events.Tell("FAULT       the %s of %s is delayed", step.name, victim)
			if kill {
				x.c.crashAlloc(victim, lose)
				defer x.c.startAlloc(victim)
			}
			x.sleep(pause)
		case <-time.After(2 * x.c.opt.TTL):
		}
	})
	return true
}
