package leader

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/internal/lease"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/placement"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// A move is a section's handover in progress between two AllocSvrs.
type move struct {
	section  terms.Section
	epoch    terms.Epoch
	from, to terms.SessionID
	// permit is a credential that the current owner presents to the next owner, to authenticate the
	// handover.
	permit string
}

type sectionLoad struct {
	keys uint64
	rate float64
}

type load struct {
	keys     uint64
	rate     float64
	steps    []*seqpb.SpaceSteps
	storeMS  float64
	report   *seqpb.NodeReport
	stopping bool
	sections map[terms.Section]sectionLoad
	// released lists the sections that the AllocSvr reports having given up, each with its
	// ownership epoch. It is nil until the AllocSvr has given up all of its sections.
	released map[terms.Section]terms.Epoch
}

// situation holds everything that the leader needs to decide on its next actions.
type situation struct {
	now      time.Duration
	meta     *state.Meta
	expired  []lease.Session
	attached map[terms.SessionID]bool
	silent   func(terms.SessionID) bool
	reach    map[terms.SessionID]reach
	loads    map[terms.SessionID]*load
	moves    map[terms.Section]move
	movedAt  map[terms.Section]time.Duration
	// movedLoad is each section's load as reported by its previous owner. It is used until the new
	// owner has measured the load.
	movedLoad        map[terms.Section]sectionLoad
	holdOff          func(node string) bool
	limits           placement.Limits
	balancing, force bool
	unevenFor        time.Duration
	// callersWait is set while bulk work must give way.
	callersWait bool
	// releasing is set while the AllocSvrs give up their sections for a shutdown. returnBy is the
	// deadline for AllocSvrs to reconnect after a restart and get the same sections back.
	releasing bool
	returnBy  time.Duration
}

// decision lists the leader's next actions, in the order in which they are carried out.
type decision struct {
	// over lists the section handovers that have completed or whose old owner has lost the section.
	over   []move
	expire []state.Expire
	leave  []state.Leave
	// unused lists the sessions to end because their AllocSvrs never learned of them.
	unused []state.Leave
	assign []state.Assignment
	// awaitsLoads is true if more sections will be assigned once the AllocSvrs have loaded these.
	awaitsLoads bool
	// revoke lists the section handovers that must be started or given a new target.
	revoke    []move
	balancing bool
	uneven    bool
	// forceDone is true when a rebalance requested by an operator has finished.
	forceDone bool
}

// decide computes the leader's next actions without side effects. If any session must expire, all
// other actions wait until that expiry is committed.
func decide(s *situation) decision {
	d := decision{balancing: s.balancing}
	for _, sec := range slices.Sorted(maps.Keys(s.moves)) {
		if m := s.moves[sec]; s.isOver(m) {
			d.over = append(d.over, m)
		}
	}
	for _, e := range s.expired {
		if s.releasing {
			break // Do not expire sessions during a shutdown, so that they can resume after the restart.
		}
		d.expire = append(d.expire, state.Expire{Session: e.ID, Incarnation: e.Incarnation})
	}
	if len(d.expire) > 0 {
		return d
	}
	d.leave, d.unused = s.leavers(), s.unusedSessions()
	if !s.awaitsPreviousOwners() && !s.awaitsProbes() {
		s.place(&d)
	}
	return d
}

func (s *situation) isOver(m move) bool {
	st := &s.meta.Sections[m.section]
	return st.Owner != m.from || st.Epoch != m.epoch
}

// moving counts the handovers in progress. One lasts until the next owner serves the section.
func (s *situation) moving() int {
	n, _ := loading(s.meta)
	for _, m := range s.moves {
		if !s.isOver(m) && !s.meta.Sections[m.section].Packed {
			n++
		}
	}
	return n
}

// fillNext sets the next owner in a batch's section releases. The owner's proposal comes before the
// plan: that session has the section's request IDs, and may have been chosen by an earlier leader.
// With neither, the section is assigned later.
func (s *situation) fillNext(b *state.Batch) {
	for i := range b.Ops {
		op := &b.Ops[i]
		if op.Kind != state.OpRelease || s.canReceive(op.Next) {
			continue
		}
		op.Next = 0
		if m, ok := s.moves[op.Section]; ok && m.epoch == op.Epoch && m.from == b.Session && s.attached[m.to] {
			op.Next = m.to
		}
	}
}

// canReceive reports whether a handover to the session may still be completed.
func (s *situation) canReceive(id terms.SessionID) bool {
	switch {
	case s.releasing || !s.meta.Eligible(id):
		return false
	case !s.attached[id]:
		// It may still be looking for this leader. If it is dead, the section waits for its lease to
		// expire, as its other sections do.
		return s.loads[id] == nil && s.now < s.returnBy
	}
	return !s.silent(id) && (s.reach[id] == reachable || s.reach[id] == unchecked)
}

// leavers returns the commands that end the leaving sessions which own nothing. A session without a
// connection is left to expire, because its AllocSvr may still resume it (see markStopped).
func (s *situation) leavers() []state.Leave {
	owning := map[terms.SessionID]bool{}
	for i := range s.meta.Sections {
		owning[s.meta.Sections[i].Owner] = true
	}
	var out []state.Leave
	for _, ses := range liveSessions(s.meta) {
		if ses.Leaving && s.attached[ses.ID] && !owning[ses.ID] {
			out = append(out, state.Leave{Session: ses.ID, Incarnation: ses.Incarnation, Done: true})
		}
	}
	return out
}

// unusedSessions returns the commands that end the sessions whose welcome did not arrive, for example
// because a slow disk delayed it past the handshake's timeout. The AllocSvr has since registered
// again. If such a session were left to expire, a healthy node would count as lost.
func (s *situation) unusedSessions() []state.Leave {
	newest := map[string]terms.SessionID{}
	for id, ses := range s.meta.Sessions {
		newest[ses.Node] = max(newest[ses.Node], id)
	}
	var out []state.Leave
	for _, ses := range liveSessions(s.meta) {
		if ses.ID == newest[ses.Node] || s.attached[ses.ID] {
			continue
		}
		used := ses.Incarnation > 1 || ses.LastBatch > 0 || ses.Leaving || s.loads[ses.ID] != nil
		if !used && len(s.meta.Owned(ses.ID)) == 0 {
			out = append(out, state.Leave{Session: ses.ID, Incarnation: ses.Incarnation, Done: true})
		}
	}
	return out
}

// place turns the placement plan into section assignments and handovers. It postpones a handover
// until both AllocSvrs are connected.
func (s *situation) place(d *decision) {
	in := s.placementInput()
	moves := placement.Plan(in)
	d.uneven = placement.Uneven(in)
	balance, awaited := false, s.force
	for _, m := range moves {
		switch {
		case m.To != 0 && !s.attached[m.To]:
			continue
		case m.Reason == placement.Unowned:
			d.assign = append(d.assign, state.Assignment{Section: m.Section, To: m.To})
			continue
		case !s.attached[m.From]:
			continue
		}
		balance = balance || m.Reason == placement.Balance
		awaited = awaited || m.Reason != placement.Balance
		d.revoke = append(d.revoke, move{
			section: m.Section, epoch: s.meta.Sections[m.Section].Epoch, from: m.From, to: m.To,
		})
	}
	s.paceLoads(d)
	s.paceHandovers(d, in.Sections, awaited)
	moving := s.moving()
	d.balancing = balance || (s.balancing && moving > 0)
	d.forceDone = s.force && !balance && moving == 0
}

func (s *situation) placementInput() placement.Input {
	in := placement.Input{
		Now: s.now, Limits: s.limits, Balancing: s.balancing, UnevenFor: s.unevenFor, Force: s.force,
		Sections: make([]placement.Section, len(s.meta.Sections)),
	}
	if s.releasing {
		in.Limits.MovingMax = len(in.Sections) + 1
	}
	for _, ses := range liveSessions(s.meta) {
		in.Sessions = append(in.Sessions, placement.Session{
			ID: ses.ID, Draining: s.meta.Draining[ses.Node], Leaving: ses.Leaving || s.releasing,
			HoldOff: !s.force && s.holdOff(ses.Node), Contact: s.contact(ses.ID),
			Stopping: s.loads[ses.ID] != nil && s.loads[ses.ID].stopping,
		})
	}
	s.avoidUnreachable(in.Sessions)
	for i := range s.meta.Sections {
		st := &s.meta.Sections[i]
		p := placement.Section{Owner: st.Owner, MovedAt: s.movedAt[terms.Section(i)]}
		switch m, ok := s.moves[terms.Section(i)]; {
		case !ok && st.Owner == 0:
			p.Last = s.previousOwner(terms.Section(i))
		case !ok:
		case !s.isOver(m):
			p.Moving, p.To = true, m.to
		case st.Owner == 0 && st.Epoch == m.epoch:
			p.Last = m.from
		}
		if l := s.loads[st.Owner]; l != nil {
			sl := l.sections[terms.Section(i)]
			p.Keys, p.Rate = sl.keys, sl.rate
		}
		if p.MovedAt != 0 && s.now < p.MovedAt+measuredAfter {
			was := s.movedLoad[terms.Section(i)]
			p.Keys, p.Rate = max(p.Keys, was.keys), max(p.Rate, was.rate)
		}
		in.Sections[i] = p
	}
	estimateUnowned(in.Sections)
	return in
}

// estimateUnowned gives the sections without an owner, whose load nobody reports, the mean load of the
// others. If they weighed nothing, a slightly lighter node would get most of a lost node's keys.
func estimateUnowned(sections []placement.Section) {
	var owned, keys uint64
	var rate float64
	for i := range sections {
		if sec := &sections[i]; sec.Owner != 0 {
			owned++
			keys += sec.Keys
			rate += sec.Rate
		}
	}
	for i := range sections {
		if sec := &sections[i]; sec.Owner == 0 && owned > 0 {
			sec.Keys, sec.Rate = keys/owned, rate/float64(owned)
		}
	}
}

// measuredAfter is how long a new owner must serve a section before its moving average of the
// request rate is accurate.
const measuredAfter = 30 * time.Second

func (s *situation) contact(id terms.SessionID) placement.Contact {
	switch {
	case !s.attached[id]:
		return placement.Absent
	case s.silent(id):
		return placement.Silent
	}
	return placement.Heard
}

func liveSessions(m *state.Meta) []*state.SessionState {
	return slices.SortedFunc(maps.Values(m.Sessions), func(a, b *state.SessionState) int { return cmp.Compare(a.ID, b.ID) })
}

func leaseSessions(m *state.Meta) []lease.Session {
	var out []lease.Session
	for _, s := range liveSessions(m) {
		out = append(out, lease.Session{ID: s.ID, Incarnation: s.Incarnation})
	}
	return out
}
