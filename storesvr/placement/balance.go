package placement

import (
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// usefulShare limits the weight of a moved section, as a fraction of the load difference between
// its old and new owner. Moving a heavier section would only reverse the imbalance.
const usefulShare = 0.9

// keysPerSecond sets how long an imbalance must last before it is corrected: one extra second for
// every keysPerSecond keys on the most loaded session. Moving a key is costly, because the new
// owner must reserve a range for it.
const keysPerSecond = 2000

// balance moves sections from the most loaded to the least loaded session, with few moves. Only one
// session at a time hands over sections that have keys. That session pauses between sections so
// that the new owner can reserve ranges for the keys, and concurrent senders would leave it no time
// to do so.
func (p *plan) balance() {
	if !p.heard || !p.uneven() || !p.worthBalancing() {
		return
	}
	stuck, giver, others := map[terms.SessionID]bool{}, p.giver(), false
	for p.budget > 0 {
		from, to := p.most(stuck), p.least()
		gap := p.load[from] - p.load[to]
		if from == 0 || from == to || gap <= p.limits.Fine*p.mean() || others && p.load[from] <= p.mean() {
			return // the load is even enough, or the overloaded sessions must wait for another session's handovers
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

// Uneven reports whether the load imbalance exceeds the threshold for balancing. The caller
// measures how long this lasts, and passes the duration in Input.UnevenFor.
func Uneven(in Input) bool {
	p := newPlan(&in)
	return p.heard && p.uneven()
}

// worthBalancing reports whether an imbalance has lasted long enough to justify moving keys, since
// a short one may be a burst or a measurement artifact. The more keys there are, the longer it must
// last. There is no wait if one session has far fewer sections, because that session has just
// joined.
func (p *plan) worthBalancing() bool {
	from, to := p.most(nil), p.least()
	if p.in.Force || p.in.Balancing || float64(p.count[to]) < (1-p.limits.Threshold)*float64(p.count[from]) {
		return true
	}
	patience := p.limits.PatienceMin + time.Duration(min(p.keys[from], 1<<32))*time.Second/keysPerSecond
	return p.in.UnevenFor >= min(patience, p.limits.PatienceMax)
}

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

// most returns the most loaded session, or 0 if there is none. It skips the given exceptions, and
// draining or leaving sessions. Ties go to the lowest ID.
func (p *plan) most(except map[terms.SessionID]bool) terms.SessionID {
	var most terms.SessionID
	for _, id := range p.eligible() {
		if !except[id] && (most == 0 || p.load[id] > p.load[most]) {
			most = id
		}
	}
	return most
}

// closest picks the section whose move best evens out the load of two sessions, or returns -1 if no
// move helps. It prefers the heaviest section that weighs at most half the difference, and
// otherwise the lightest that still reduces it.
//
// If the receiving session has fewer sections, it gets the first section within that half, so that
// it ends up with a mix of busy and idle sections. Otherwise idle sections are never moved, because
// that would not reduce any load.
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

// cooling reports whether a section moved too recently to move again. Idle sections are exempt,
// because they have no in-memory keys to lose. That lets a new cluster rebalance quickly as its
// nodes join.
func (p *plan) cooling(s *Section) bool {
	return !p.in.Force && !s.idle() && s.MovedAt != 0 && p.in.Now < s.MovedAt+p.limits.CoolDown
}

// strideOf returns a step size for iterating over n sections, such that each is visited once and
// consecutive visits are far apart. It is derived from the golden ratio. A new cluster has keys
// only in its first sections, so picking sections in order would put all its load on one node.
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
