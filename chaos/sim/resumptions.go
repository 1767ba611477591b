package sim

import (
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/chaos/history"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// resumptionSteps are the messages with which a restarted AllocSvr resumes its session. It verifies its
// arena after the reply to the claim, and adopts it after the welcome.
var resumptionSteps = []handoverStep{
	{name: "claim", is: carries(func(m *seqpb.SessionUp) bool { return m.Hello.GetClaimMs() != 0 })},
	{name: "reply to the claim", is: carries(func(m *seqpb.SessionDown) bool { return m.ClaimAgainMs != 0 })},
	{name: "bootstrap check", is: carries(func(*seqpb.FoundingRequest) bool { return true })},
	{name: "handshake", is: carries(func(m *seqpb.SessionUp) bool { return m.Hello != nil && m.Hello.ClaimMs == 0 })},
	{name: "welcome", is: carries(func(m *seqpb.SessionDown) bool { return m.Welcome != nil })},
	{name: "first heartbeat", is: carries(func(m *seqpb.SessionUp) bool { return m.Heartbeat != nil })},
	{name: "directive", is: carries(func(m *seqpb.SessionDown) bool { return m.Directive != nil })},
	{name: "first renewal", is: carries(func(m *seqpb.SessionDown) bool { return m.Ack != nil })},
}

// resumeUntil starts a crashed AllocSvr, which needs the time slow before its handshake. At the given
// step it calls at, which reports whether the process dies. That step's message is delayed until
// deliver is closed. resumeUntil returns false if the step did not come; the process then runs.
func (c *Cluster) resumeUntil(id string, step handoverStep, slow time.Duration, deliver chan struct{}, at func() (dies bool)) bool {
	<-c.allocs[id].ended
	reached, abort := c.catch(step, []string{id}, deliver), make(chan struct{})
	defer c.net.Hook(nil)
	var starting sync.WaitGroup
	starting.Go(func() { c.startAllocSlowly(id, slow, abort) })
	defer starting.Wait()
	select {
	case <-reached:
	case <-time.After(slow + 2*c.opt.TTL):
		return false
	}
	c.events.Tell("FAULT       the %s of %s is delayed", step.name, id)
	if at() {
		close(abort)
		starting.Wait()
		c.crashAlloc(id, false)
	}
	return true
}

// injectBrokenResumption crashes an AllocSvr, and crashes it again at one step of a slow resumption.
func injectBrokenResumption(x *nemesis) bool {
	step := resumptionSteps[x.r.Below(len(resumptionSteps))]
	slow, down := x.r.Between(time.Millisecond, 2*x.c.opt.TTL), x.r.Between(10*time.Millisecond, 300*time.Millisecond)
	id, ok := x.alloc()
	if !ok || !x.quiet([]string{"hook"}) {
		return false
	}
	end := x.begin(history.Fault{Name: "broken-resumption", Node: id, Losses: 2}, id, "hook")
	x.c.crashAlloc(id, false)
	x.wg.Go(func() {
		defer end()
		deliver := make(chan struct{})
		defer close(deliver)
		if x.c.resumeUntil(id, step, slow, deliver, func() bool { return true }) {
			x.sleep(down)
			x.c.startAllocSlowly(id, slow, nil)
		}
	})
	return true
}
