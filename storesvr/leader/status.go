package leader

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/seqsvr/seqsvr/internal/lease"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/placement"
	"github.com/seqsvr/seqsvr/storesvr/raftnode"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// Allocs returns the status of the AllocSvrs in m. Leases and loads are filled in only on the
// leader.
func (l *Leader) Allocs(m *state.Meta) []*seqpb.AllocStatus {
	owned := map[terms.SessionID]uint32{}
	for i := range m.Sections {
		owned[m.Sections[i].Owner]++
	}
	t := l.acting()
	var out []*seqpb.AllocStatus
	for _, ses := range liveSessions(m) {
		a := &seqpb.AllocStatus{
			Id: ses.Node, Addr: ses.Addr, State: "serving", Sections: owned[ses.ID], Session: uint64(ses.ID),
			RedisAddr: ses.RedisAddr, HttpAddr: ses.HTTPAddr, Version: ses.Version,
		}
		switch {
		case ses.Leaving:
			a.State = "leaving"
		case m.Draining[ses.Node] && a.Sections > 0:
			a.State = "draining"
		case m.Draining[ses.Node]:
			a.State = "drained"
		case a.Sections == 0:
			a.State = "idle"
		}
		if t != nil {
			t.addTo(a)
		}
		out = append(out, a)
	}
	return out
}

func (t *term) addTo(a *seqpb.AllocStatus) {
	id := terms.SessionID(a.Session)
	t.mu.Lock()
	defer t.mu.Unlock()
	a.LeaseMs = max(0, int64((t.book.Deadline(id)-t.l.cfg.Clock.Now())/time.Millisecond))
	if ld := t.loads[id]; ld != nil {
		a.Keys, a.Rate, a.Steps, a.StoreMs, a.Report = ld.keys, ld.rate, ld.steps, ld.storeMS, ld.report
	}
	switch st := t.streams[id]; {
	case st == nil:
		a.State = "silent"
	case st.reach == unreachable:
		a.Unreachable = st.reason
	}
}

// Serving returns the session of the named AllocSvr, or the zero value if it has not renewed its
// lease since it connected.
func (l *Leader) Serving(node string) lease.Session {
	t := l.acting()
	if t == nil {
		return lease.Session{}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for id, st := range t.streams {
		if st.node == node && st.gotHeartbeat {
			return lease.Session{ID: id, Incarnation: st.incarnation}
		}
	}
	return lease.Session{}
}

// Moving returns the number of section handovers in progress. It is always 0 on a follower.
func (l *Leader) Moving() int {
	t := l.acting()
	if t == nil {
		return 0
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	moving := 0
	// A state machine failure is reported elsewhere.
	_ = l.group.Read(func(st *state.State) { moving = t.situation(&st.Meta, l.cfg.Clock.Now()).moving() })
	return moving
}

// Rebalance balances the sections immediately, even if the imbalance is below the usual threshold
// or a node was recently lost. If dry is set, it only reports the plan.
func (l *Leader) Rebalance(rep *seqpb.RebalanceReply, dry bool) error {
	t := l.acting()
	if t == nil {
		return raftnode.ErrNotLeader
	}
	t.mu.Lock()
	err := l.group.Read(func(st *state.State) {
		s := t.situation(&st.Meta, l.cfg.Clock.Now())
		rep.Moving = uint32(s.moving())
		s.force = true
		// Remove the limit on concurrent handovers, so that the reply lists every planned handover.
		s.limits.MovingMax = len(st.Meta.Sections) + 1
		for _, m := range placement.Plan(s.placementInput()) {
			if m.Reason != placement.Balance {
				continue
			}
			rep.Moves++
			rep.Plan = append(rep.Plan, fmt.Sprintf("section %d: %s → %s", m.Section, nodeOf(&st.Meta, m.From), nodeOf(&st.Meta, m.To)))
		}
	})
	if err == nil && !dry && rep.Moves > 0 {
		t.force = true
	}
	t.mu.Unlock()
	t.poke()
	return err
}

func nodeOf(m *state.Meta, id terms.SessionID) string {
	if s := m.Sessions[id]; s != nil {
		return s.Node
	}
	return "nobody"
}

// Counts holds a Leader's counters since the process started.
type Counts struct {
	// Batches and Ops count the committed batches and their operations.
	Batches, Ops atomic.Uint64
	// Requests, RefusedBatches and RefusedOps count rejections by reason. Requests is indexed by
	// seqpb.RefusalCode, and the other two by state.Refusal.
	Requests, RefusedBatches, RefusedOps Refusals
}

// Counts returns the live counters.
func (l *Leader) Counts() *Counts { return &l.counts }

// RefusalKindsMax exceeds every known refusal code. Larger codes are counted in the last slot.
const RefusalKindsMax = 32

// Refusals holds one counter per refusal code.
type Refusals [RefusalKindsMax]atomic.Uint64

func (r *Refusals) add(kind uint32) { r[min(kind, RefusalKindsMax-1)].Add(1) }

func (c *Counts) refused(r *seqpb.Refusal) {
	if r.GetCode() != seqpb.RefusalCode_REFUSAL_NONE {
		c.Requests.add(uint32(r.Code))
	}
}

func (c *Counts) executed(rep *state.Reply) {
	if rep.Refusal != state.OK {
		c.RefusedBatches.add(uint32(rep.Refusal))
		return
	}
	c.Batches.Add(1)
	c.Ops.Add(uint64(len(rep.Results)))
	for i := range rep.Results {
		if r := rep.Results[i].Refusal; r != state.OK {
			c.RefusedOps.add(uint32(r))
		}
	}
}
