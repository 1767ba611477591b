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

// move is a section that its owner was told to hand back.
type move struct {
	section  terms.Section
	epoch    terms.Epoch
	from, to terms.SessionID
	// permit proves to the next owner that the section comes from this one.
	permit string
}

// sectionLoad is what a heartbeat said of a section.
type sectionLoad struct {
	keys uint64
	rate float64
}

// load is what a session last said of itself.
type load struct {
	keys     uint64
	rate     float64
	steps    []*seqpb.SpaceSteps // for status, as is:
	storeMS  float64
	report   *seqpb.NodeReport
	sections map[terms.Section]sectionLoad
	// released has the last epochs of its former sections, while it has none.
	released map[terms.Section]terms.Epoch
}

// situation is all that the leader decides on.
type situation struct {
	now     time.Duration
	meta    *state.Meta
	expired []lease.Session
	// attached sessions have an open stream; silent ones are not heard of over it.
	attached map[terms.SessionID]bool
	silent   func(terms.SessionID) bool
	reach    map[terms.SessionID]reach
	loads    map[terms.SessionID]*load
	moves    map[terms.Section]move
	movedAt  map[terms.Section]time.Duration
	// movedLoad is what a section's last owner said of it: the next one has yet to measure it.
	movedLoad map[terms.Section]sectionLoad
	holdOff   func(node string) bool
	limits    placement.Limits
	// balancing, unevenFor and force are as in placement.Input.
	balancing, force bool
	unevenFor        time.Duration
	// releasing: see Leader.ReleaseAll. returnBy: see awaitsPreviousOwners.
	releasing bool
	returnBy  time.Duration
}

// decision is what to do, in this order.
type decision struct {
	// over are moves that need no more watching: done, or their owner lost the section.
	over []move
	// expire ends sessions whose lease ran out.
	expire []state.Expire
	// leave ends sessions that wanted to go and own nothing any more.
	leave []state.Leave
	// assign gives unowned sections away.
	assign []state.Assignment
	// revoke starts moves, or gives one under way another target.
	revoke    []move
	balancing bool
	// uneven is placement.Uneven.
	uneven bool
	// forceDone: an operator's rebalancing has nothing left to do.
	forceDone bool
}

// decide is pure. When something is to expire it decides nothing else: what
// follows is decided once that is committed.
func decide(s *situation) decision {
	d := decision{balancing: s.balancing}
	for _, sec := range slices.Sorted(maps.Keys(s.moves)) {
		if m := s.moves[sec]; s.isOver(m) {
			d.over = append(d.over, m)
		}
	}
	for _, e := range s.expired {
		if s.releasing {
			break // Nobody needs its sections, and it may still resume from its arena.
		}
		d.expire = append(d.expire, state.Expire{Session: e.ID, Incarnation: e.Incarnation})
	}
	if len(d.expire) > 0 {
		return d
	}
	d.leave = s.leavers()
	if !s.awaitsPreviousOwners() && !s.awaitsProbes() {
		s.place(&d)
	}
	return d
}

// isOver: the section is not any more where the move began.
func (s *situation) isOver(m move) bool {
	st := &s.meta.Sections[m.section]
	return st.Owner != m.from || st.Epoch != m.epoch
}

// leavers own nothing any more, and want to go.
func (s *situation) leavers() []state.Leave {
	owning := map[terms.SessionID]bool{}
	for i := range s.meta.Sections {
		owning[s.meta.Sections[i].Owner] = true
	}
	var out []state.Leave
	for _, ses := range liveSessions(s.meta) {
		if ses.Leaving && !owning[ses.ID] {
			out = append(out, state.Leave{Session: ses.ID, Incarnation: ses.Incarnation, Done: true})
		}
	}
	return out
}

// place turns placement's plan into assignments and revocations. What cannot be
// carried out now, because one of the two has no open stream, is left for when it has.
func (s *situation) place(d *decision) {
	in := s.placementInput()
	moves := placement.Plan(in)
	d.uneven = placement.Uneven(in)
	balance := false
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
		d.revoke = append(d.revoke, move{
			section: m.Section, epoch: s.meta.Sections[m.Section].Epoch, from: m.From, to: m.To,
		})
	}
	moving := len(s.moves) - len(d.over)
	d.balancing = balance || s.balancing && moving > 0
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
			p.Last = m.from // which handed it back for one that may not have it any more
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
	return in
}

// measuredAfter: by then a new owner's smoothed rate of a section says what it is.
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

// liveSessions in the order of their ids.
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

func sortedUnclean[V any](m map[uncleanEpoch]V) []uncleanEpoch {
	return slices.SortedFunc(maps.Keys(m), func(a, b uncleanEpoch) int {
		return cmp.Or(cmp.Compare(a.section, b.section), cmp.Compare(a.epoch, b.epoch))
	})
}
