package placement

import (
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// usefulShare is the largest share of the load difference between two sessions that one move may
// transfer. A larger move would only swap their roles.
const usefulShare = 0.9

// keysPerSecond scales the delay before balancing: each keysPerSecond keys on the most loaded
// session add one second. Every moved key costs a range reservation and may delay its callers.
const keysPerSecond = 2000

// balance moves sections from the most loaded to the least loaded session, with few moves. Only one
// session at a time hands over sections with keys. It pauses between sections so that the next
// owner can reserve ranges for the new keys, and several concurrent sources would fill those
// pauses.
func (p *plan) balance() {
	if !p.heard || !p.uneven() || !p.worthBalancing() {
		return
	}
	stuck, giver, others := map[terms.SessionID]bool{}, p.giver(), false
	for p.budget > 0 {
		from, to := p.most(stuck), p.least()
		gap := p.load[from] - p.load[to]
		if from == 0 || from == to || gap <= p.limits.Fine*p.mean() || others && p.load[from] <= p.mean() {
			return // the remaining excess is on sessions that must wait their turn
		}
		sec := p.closest(from, to, gap)
		if sec < 0 {
			stuck[from] = true
			continue
		}
		if !p.in.Sections[sec].idle() {
			if giver != 0 && giver != from {
				stuck[from], others = true, true
				continue
			}
			giver = from
		}
		p.move(sec, to, Balance)
		p.budget--
	}
}

// giver returns the session that is currently handing over a section with keys, or 0 if there is
// none.
func (p *plan) giver() terms.SessionID {
	for i := range p.in.Sections {
		if s := &p.in.Sections[i]; s.Moving && !s.idle() {
			return s.Owner
		}
	}
	return 0
}

// Uneven reports whether the load differs enough to start balancing if the difference persists. The
// caller measures how long it has persisted; see Input.UnevenFor.
func Uneven(in Input) bool {
	p := newPlan(&in)
	return p.heard && p.uneven()
}

// worthBalancing reports whether an imbalance has lasted long enough to justify moving keys. The
// required time grows with the number of keys, because the imbalance may be a burst or an effect of
// heartbeat timing. A session with far fewer sections has just joined, so it does not wait.
func (p *plan) worthBalancing() bool {
	from, to := p.most(nil), p.least()
	if p.in.Force || p.in.Balancing || float64(p.count[to]) < (1-p.limits.Threshold)*float64(p.count[from]) {
		return true
	}
	patience := p.limits.PatienceMin + time.Duration(min(p.keys[from], 1<<32))*time.Second/keysPerSecond
	return p.in.UnevenFor >= min(patience, p.limits.PatienceMax)
}

// uneven reports whether the load difference exceeds the applicable threshold.
func (p *plan) uneven() bool {
	from, to := p.most(nil), p.least()
	if from == 0 {
		return false
	}
	gap := p.load[from] - p.load[to]
	if p.in.Force || p.in.Balancing {
		return gap > p.limits.Fine*p.mean()
	}
	return gap > p.limits.Threshold*p.mean() && gap > p.limits.MinWeight
}

// mean returns the average load of the sessions that may own sections.
func (p *plan) mean() float64 {
	var sum float64
	n := 0
	for i := range p.in.Sessions {
		if s := &p.in.Sessions[i]; s.eligible() {
			sum += p.load[s.ID]
			n++
		}
	}
	return sum / float64(max(n, 1))
}

// most returns the most loaded session that is not in except, or 0 if there is none. Ties go to the
// lowest ID. Draining and leaving sessions are excluded.
func (p *plan) most(except map[terms.SessionID]bool) terms.SessionID {
	var most terms.SessionID
	for _, id := range p.eligible() {
		if !except[id] && (most == 0 || p.load[id] > p.load[most]) {
			most = id
		}
	}
	return most
}

// closest returns the section of from whose move best evens out the two loads: the heaviest that
// weighs at most half the difference, or else the lightest that still helps. It returns -1 if no
// move helps. If the target has fewer sections, it gets the next section that fits, regardless of
// weight, so that it receives its share of busy, idle and future keys. Otherwise idle sections are
// not moved, because that would not reduce any load.
func (p *plan) closest(from, to terms.SessionID, gap float64) int {
	fewer := p.count[to] < p.count[from]-1
	under, over := -1, -1
	for n, i := 0, 0; n < len(p.in.Sections); n, i = n+1, (i+p.stride)%len(p.in.Sections) {
		s := &p.in.Sections[i]
		if s.Owner != from || s.Moving || p.planned[i] || p.cooling(s) || !fewer && s.idle() {
			continue
		}
		switch w := s.weight(); {
		case w <= gap/2 && fewer:
			return i
		case w <= gap/2:
			if under < 0 || w > p.in.Sections[under].weight() {
				under = i
			}
		case w <= usefulShare*gap:
			if over < 0 || w < p.in.Sections[over].weight() {
				over = i
			}
		}
	}
	if under >= 0 {
		return under
	}
	return over
}

// cooling reports whether a section moved too recently to move again. The cool-down protects warm
// keys, so idle sections are exempt, which helps when the nodes of a new cluster join one after
// another.
func (p *plan) cooling(s *Section) bool {
	return !p.in.Force && !s.idle() && s.MovedAt != 0 && p.in.Now < s.MovedAt+p.limits.CoolDown
}

// strideOf returns a step that visits each of n sections once and keeps the visited sections evenly
// spread at all times. It is derived from the golden ratio. The spread matters because adjacent
// uids are in adjacent sections, and a new cluster has keys only in the first ones.
func strideOf(n int) int {
	stride := max(1, int(float64(n)*0.618034))
	for gcd(stride, n) > 1 {
		stride++
	}
	return stride
}

func gcd(a, b int) int {
	for b != 0 {
		a, b = b, a%b
	}
	return a
}
