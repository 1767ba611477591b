package sim

import (
	"slices"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/chaos/history"
	"github.com/seqsvr/seqsvr/chaos/sim/network"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

// handoverStep is one message of a handover with a parcel.
type handoverStep struct {
	name string
	is   func(*network.Message) bool
	// holder is the owner whose loss at this step costs a gap, if the message is lost too. Once the
	// release is committed and until the acceptance is, there is none.
	holder side
}

// side is one of the parties to a handover.
type side string

const (
	oldOwner    side = "old owner"
	newOwner    side = "new owner"
	storeLeader side = "leader"
)

var handoverSteps = []handoverStep{
	{"revocation", directiveWith(func(d *seqpb.Directive) bool { return len(d.Revoke) > 0 }), oldOwner},
	{"release", requestWith(state.OpPack), oldOwner},
	{"reply to the release", replyTo(state.OpPack), ""},
	{"announcement", directiveWith(func(d *seqpb.Directive) bool { return len(d.Parcels) > 0 }), ""},
	{"fetch", requestWith(state.OpFetch), ""},
	{"reply to the fetch", replyTo(state.OpFetch), ""},
	{"acceptance", requestWith(state.OpAccept), ""},
	{"reply to the acceptance", replyTo(state.OpAccept), newOwner},
}

// carries matches a message if its body is a Body that passes the test.
func carries[Body any](is func(Body) bool) func(*network.Message) bool {
	return func(m *network.Message) bool {
		body, ok := m.Body.(Body)
		return ok && is(body)
	}
}

func directiveWith(has func(*seqpb.Directive) bool) func(*network.Message) bool {
	return carries(func(m *seqpb.SessionDown) bool { return m.Directive != nil && has(m.Directive) })
}

func requestWith(kind state.OpKind) func(*network.Message) bool {
	return func(m *network.Message) bool { return !m.Reply && has(batchOf(m), kind) }
}

func replyTo(kind state.OpKind) func(*network.Message) bool {
	return func(m *network.Message) bool { return m.Reply && has(batchOf(m.Request), kind) }
}

// batchOf decodes the batch of an ExecuteRequest. It returns nil for any other message.
func batchOf(m *network.Message) *state.Batch {
	if m == nil {
		return nil
	}
	req, ok := m.Body.(*seqpb.ExecuteRequest)
	if !ok {
		return nil
	}
	cmd, err := codec.DecodeCommand(req.Batch)
	if err != nil {
		return nil
	}
	b, ok := cmd.(state.Batch)
	if !ok {
		return nil
	}
	return &b
}

func has(b *state.Batch, kind state.OpKind) bool {
	return b != nil && slices.ContainsFunc(b.Ops, func(op state.Op) bool { return op.Kind == kind })
}

// catch sets the network's hook to wait for the first message of a step from or to one of the AllocSvrs, and reports
// which one that is. Unless hold is nil, the message waits until it is closed. The caller must remove the hook.
func (c *Cluster) catch(step handoverStep, allocs []string, hold <-chan struct{}) <-chan string {
	reached := make(chan string, 1)
	var once sync.Once
	c.net.Hook(func(m *network.Message) (v network.Verdict) {
		if at := slices.IndexFunc(allocs, func(a string) bool { return a == m.From || a == m.To }); at >= 0 && step.is(m) {
			once.Do(func() {
				reached <- allocs[at]
				v.Hold = hold
			})
		}
		return v
	})
	return reached
}

// injectBrokenHandover drains an AllocSvr, and kills an AllocSvr of its Set at one step of the
// handover: the drained one, or the one that sends or receives that step's message.
func injectBrokenHandover(x *nemesis) bool {
	step := handoverSteps[x.r.Below(len(handoverSteps))]
	killDrained, lose := x.r.Chance(0.3), x.r.Chance(0.4) && !x.c.opt.Lossless
	down := x.r.Between(10*time.Millisecond, 800*time.Millisecond)
	id, ok := x.alloc()
	if !ok {
		return false
	}
	allocs := x.c.runningOf(x.c.setOf(id))
	hosts := append(slices.Clone(allocs), "hook")
	if len(allocs) < 2 || !x.quiet(hosts) {
		return false
	}
	end := x.begin(history.Fault{Name: "broken-handover", Node: id, Losses: 1}, hosts...)
	reached := x.c.catch(step, allocs, nil)
	x.wg.Go(func() {
		defer end()
		var drain sync.WaitGroup
		drain.Go(func() { x.c.drain(id, x.stop) })
		select {
		case victim := <-reached:
			if killDrained {
				victim = id
			}
			x.c.events.Tell("FAULT       %s dies at the %s", victim, step.name)
			x.c.crashAlloc(victim, lose)
			x.sleep(down)
			x.c.startAlloc(victim)
		case <-time.After(time.Second):
		}
		x.c.net.Hook(nil)
		drain.Wait()
		x.c.undrain(id)
	})
	return true
}
