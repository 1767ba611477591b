package placement

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// A section's weight increases by one for every KeysPerUnit keys, and for every RatePerUnit
// allocations per second.
const (
	KeysPerUnit = 1000
	RatePerUnit = 100
)

// Session is one AllocSvr that is alive.
type Session struct {
	ID terms.SessionID
	// Draining means that the node should give up all sections, but keeps serving them if no other
	// node can take over.
	Draining bool
	// Leaving means that the process is stopping. Its sections become unowned if no other node can
	// take them.
	Leaving bool
	// HoldOff means that the node was recently lost more than once (see Flaps). It receives
	// sections only if no other node can.
	HoldOff bool
	// Stopping means that the process will soon be leaving. It keeps its sections until then, and
	// receives more only if no other node can.
	Stopping bool
	Contact  Contact
}

// Contact describes how responsive an AllocSvr is. Assigning a section to a dead one would make the
// section unavailable until the lease expires.
type Contact uint8

const (
	Heard Contact = iota
	// Silent means that the session's heartbeats are overdue, so it may be dead. It receives only
	// sections that would otherwise be unserved.
	Silent
	// Absent means that the session has no open stream, so it cannot be notified of assignments.
	Absent
)

func (s *Session) eligible() bool { return !s.Draining && !s.Leaving }

// rank scores how suitable a node is for receiving sections; lower is better. Only the best-ranked
// nodes receive any.
func (s *Session) rank() int {
	if s.Contact != Heard {
		return heldOff + int(s.Contact)
	}
	if s.HoldOff || s.Stopping {
		return heldOff
	}
	return 0
}

// heldOff is the rank of a node that keeps failing, or is about to stop. Healthy nodes receive sections before such a
// node, and unresponsive nodes after it.
const heldOff = 1

// Section describes one section's owner and load. Its index in Input.Sections is its ID.
type Section struct {
	// Owner is the owning session, or 0 if there is none. For an unowned section, Last is its
	// previous owner, if known.
	Owner, Last terms.SessionID
	// Moving is true while the section is being handed over. To is the next owner, or 0 if there is
	// none.
	Moving bool
	To     terms.SessionID
	// Keys is the number of the section's keys in its owner's memory, and Rate is its allocations
	// per second, both as last measured.
	Keys uint64
	Rate float64
	// MovedAt is when the section was last handed over between owners, or 0 if it never was.
	// Assigning an unowned section does not count.
	MovedAt time.Duration
}

func (s *Section) idle() bool { return s.Keys == 0 && !(s.Rate > 0) }

// weight returns the cost of serving the section. An idle section weighs 1.
func (s *Section) weight() float64 {
	rate := s.Rate
	if !(rate > 0) || math.IsInf(rate, 0) {
		rate = 0
	}
	return 1 + float64(s.Keys)/KeysPerUnit + rate/RatePerUnit
}

// Limits tunes the placement. Zero fields take their defaults.
type Limits struct {
	// MovingMax is the maximum number of concurrent handovers.
	MovingMax int
	// Threshold is the load imbalance that starts a rebalance, as a fraction of the mean load. The
	// imbalance is the highest load minus the lowest, and must also exceed minWeight.
	Threshold float64
	// CoolDown is how long a section with keys is exempt from balancing after it has moved.
	CoolDown time.Duration
}

const (
	defaultMovingMax = 64
	defaultThreshold = 0.20
	defaultCoolDown  = 30 * time.Second
	minWeight        = 2
	// fine is the load imbalance at which a running rebalance stops, as a fraction of the mean load.
	fine = 0.05
	// patienceMin and patienceMax bound how long a load imbalance must last before rebalancing starts.
	patienceMin, patienceMax = 5 * time.Second, time.Minute
)

func (l Limits) withDefaults() Limits {
	return Limits{
		MovingMax: cmp.Or(l.MovingMax, defaultMovingMax),
		Threshold: cmp.Or(l.Threshold, defaultThreshold),
		CoolDown:  cmp.Or(l.CoolDown, defaultCoolDown),
	}
}

// Input is the complete input of Plan.
type Input struct {
	Now      time.Duration
	Sessions []Session
	Sections []Section
	Limits   Limits
	// Balancing tells Plan to continue a rebalance until the load imbalance falls to fine.
	// The caller keeps it true while any move of that rebalance is unfinished.
	Balancing bool
	// UnevenFor is how long the load has been continuously imbalanced, according to the Uneven
	// function.
	UnevenFor time.Duration
	// Force is set when an operator requests a rebalance, which ignores the threshold and the
	// cool-down. The limit on concurrent moves still applies.
	Force bool
}

// Reason is the purpose of a Move.
type Reason uint8

const (
	// Unowned is the reason for assigning a section that has no owner. Move.From is 0, and Move.To
	// is never 0.
	Unowned Reason = iota + 1
	// Empty is the reason for moving a section off an owner that is draining or leaving.
	Empty
	// Retarget is the reason for redirecting a handover whose recipient can no longer take the
	// section.
	Retarget
	// Balance is the reason for moving a section off an overloaded owner.
	Balance
)

// Move transfers a section from one session (From) to another (To). From is 0 if the section is
// unowned. To is 0 if the owner must release the section without a successor.
type Move struct {
	Section  terms.Section
	From, To terms.SessionID
	Reason   Reason
}

// Plan returns the moves to make now. It is deterministic and converges: when its moves are carried
// out, later calls soon return none.
func Plan(in Input) []Move {
	p := newPlan(&in)
	p.assignUnowned()
	p.retarget()
	p.empty()
	p.balance()
	return p.moves
}

type plan struct {
	in     *Input
	limits Limits
	byID   map[terms.SessionID]*Session
	// load is the total load that each AllocSvr will have after all section moves finish.
	load map[terms.SessionID]float64
	// Each session's numbers of sections and keys, as they will be once all moves have finished.
	count map[terms.SessionID]int
	keys  map[terms.SessionID]uint64
	// The sessions best suited to receive sections, sorted by ID.
	candidates []terms.SessionID
	// heard is true if at least one node that can receive sections is sending heartbeats on time.
	heard   bool
	stride  int
	planned []bool
	// movesLeft is how many more sections may start to move.
	movesLeft int
	moves     []Move
}

func newPlan(in *Input) *plan {
	p := &plan{
		in:      in,
		limits:  in.Limits.withDefaults(),
		byID:    make(map[terms.SessionID]*Session, len(in.Sessions)),
		load:    make(map[terms.SessionID]float64, len(in.Sessions)),
		count:   make(map[terms.SessionID]int, len(in.Sessions)),
		keys:    make(map[terms.SessionID]uint64, len(in.Sessions)),
		planned: make([]bool, len(in.Sections)),
		stride:  strideOf(len(in.Sections)),
	}
	for i := range in.Sessions {
		p.byID[in.Sessions[i].ID] = &in.Sessions[i]
	}
	p.candidates, p.heard = p.best()
	p.movesLeft = p.limits.MovingMax
	for i := range in.Sections {
		s := &in.Sections[i]
		if s.Owner == 0 {
			continue
		}
		heir := s.Owner
		if s.Moving {
			p.movesLeft--
			heir = s.To
		}
		p.give(heir, s, 1)
	}
	return p
}

func (p *plan) best() (out []terms.SessionID, heard bool) {
	lowest := math.MaxInt
	for _, id := range p.eligible() {
		switch r := p.byID[id].rank(); {
		case r < lowest:
			lowest, out = r, append(out[:0], id)
		case r == lowest:
			out = append(out, id)
		}
	}
	return out, lowest <= heldOff
}

func (p *plan) eligible() []terms.SessionID {
	var out []terms.SessionID
	for i := range p.in.Sessions {
		if s := &p.in.Sessions[i]; s.eligible() {
			out = append(out, s.ID)
		}
	}
	slices.Sort(out)
	return out
}

// lastOrLeast picks a section's new owner. It prefers the previous owner, which still has the
// section in memory, and falls back to the least loaded AllocSvr.
func (p *plan) lastOrLeast(last terms.SessionID) terms.SessionID {
	if slices.Contains(p.candidates, last) {
		return last
	}
	return p.least()
}

// least returns the least loaded session that may receive sections, or 0 if there is none.
// Ties go to the lowest ID.
func (p *plan) least() terms.SessionID {
	var least terms.SessionID
	for _, id := range p.candidates {
		if least == 0 || p.load[id] < p.load[least] {
			least = id
		}
	}
	return least
}

func (p *plan) move(sec int, to terms.SessionID, why Reason) {
	s := &p.in.Sections[sec]
	heir := s.Owner
	if s.Moving {
		heir = s.To
	}
	p.give(heir, s, -1)
	p.give(to, s, 1)
	p.planned[sec] = true
	p.moves = append(p.moves, Move{Section: terms.Section(sec), From: s.Owner, To: to, Reason: why})
}

func (p *plan) give(to terms.SessionID, s *Section, sign int) {
	p.load[to] += float64(sign) * s.weight()
	p.count[to] += sign
	p.keys[to] += uint64(sign) * s.Keys
}

// selectSections returns the wanted sections by descending weight, so that assigning each to the least loaded
// session evens out the load.
func (p *plan) selectSections(want func(*Section) bool) []int {
	var secs []int
	for i := range p.in.Sections {
		if want(&p.in.Sections[i]) {
			secs = append(secs, i)
		}
	}
	slices.SortStableFunc(secs, func(a, b int) int {
		return cmp.Compare(p.in.Sections[b].weight(), p.in.Sections[a].weight())
	})
	return secs
}

func (p *plan) assignUnowned() {
	for _, sec := range p.selectSections(func(s *Section) bool { return s.Owner == 0 }) {
		if to := p.lastOrLeast(p.in.Sections[sec].Last); to != 0 {
			p.move(sec, to, Unowned)
		}
	}
}

// retarget redirects a section handover if its recipient is gone, draining, stopping or late with
// its heartbeats. The new recipient may be the current owner. The limit on concurrent moves does
// not apply.
//
// A recipient that is only disconnected is kept, because it often reconnects quickly. If it has not
// reconnected when the handover ends, the section is left without an owner.
func (p *plan) retarget() {
	for _, sec := range p.selectSections(func(s *Section) bool { return s.Owner != 0 && s.Moving }) {
		s := &p.in.Sections[sec]
		to := p.lastOrLeast(s.Owner)
		heir := p.byID[s.To]
		stays := heir != nil && heir.eligible() && (heir.Contact != Silent || !p.heard)
		if stays && heir.Stopping {
			stays = slices.Contains(p.candidates, heir.ID)
		}
		if stays || to == s.To {
			continue
		}
		p.move(sec, to, Retarget)
	}
}

// empty moves sections off stopping nodes first, and then off draining nodes. A draining node
// keeps serving until a responsive node can take over.
func (p *plan) empty() {
	for _, leaving := range []bool{true, false} {
		for _, sec := range p.selectSections(func(s *Section) bool {
			owner := p.byID[s.Owner]
			return owner != nil && !owner.eligible() && owner.Leaving == leaving && !s.Moving
		}) {
			to := p.least()
			if p.movesLeft <= 0 || !p.heard && !leaving {
				break
			}
			p.move(sec, to, Empty)
			p.movesLeft--
		}
	}
}
