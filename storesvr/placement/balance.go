package placement

import (
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// usefulShare limits the load of a section that moves between two nodes, as a fraction of the
// nodes' load difference. Moving a busier section would only overload the receiver.
const usefulShare = 0.9

// keysPerSecond converts the busiest node's key count into a delay before rebalancing. More keys
// mean a longer delay, because they cost more to move.
const keysPerSecond = 2000

// balance moves sections from the busiest node to the least busy one. Only one node at a time gives
// up sections that contain keys, so that the receiver has time to load those keys.
func (p *plan) balance() {
	if !p.heard || !p.uneven() || !p.worthBalancing() {
		return
	}
	stuck, giver, others := map[terms.SessionID]bool{}, p.giver(), false
	for p.movesLeft > 0 {
		from, to := p.most(stuck), p.least()
		gap := p.load[from] - p.load[to]
		if from == 0 || from == to || gap <= fine*p.mean() || others && p.load[from] <= p.mean() {
			return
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
		p.movesLeft--
	}
}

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

// worthBalancing reports whether a load imbalance has lasted too long to be a mere traffic burst.
// The required time grows with the number of keys to move. There is no wait if one node has far
// fewer sections, as after it joins.
func (p *plan) worthBalancing() bool {
	from, to := p.most(nil), p.least()
	if p.in.Force || p.in.Balancing || float64(p.count[to]) < (1-p.limits.Threshold)*float64(p.count[from]) {
		return true
	}
	patience := patienceMin + time.Duration(min(p.keys[from], 1<<32))*time.Second/keysPerSecond
	return p.in.UnevenFor >= min(patience, patienceMax)
}

func (p *plan) uneven() bool {
	from, to := p.most(nil), p.least()
	if from == 0 {
		return false
	}
	gap := p.load[from] - p.load[to]
	if p.in.Force || p.in.Balancing {
		return gap > fine*p.mean()
	}
	return gap > p.limits.Threshold*p.mean() && gap > minWeight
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

// most returns the busiest session, or 0 if there is none. It skips the given sessions, and
// those being drained or stopped. Ties go to the lowest ID.
func (p *plan) most(except map[terms.SessionID]bool) terms.SessionID {
	var most terms.SessionID
	for _, id := range p.eligible() {
		if !except[id] && (most == 0 || p.load[id] > p.load[most]) {
			most = id
		}
	}
	return most
}

// closest picks a section to move from a busier node to a less busy one, or returns -1 if no move
// helps. The ideal section carries half of the difference between the two nodes' loads.
//
// If the receiver owns fewer sections, any section up to that load will do, even an idle one. This
// evens out the section counts too.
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

// cooling reports whether a section moved too recently to move again. Idle sections are cheap to
// move and are exempt, so a new cluster rebalances quickly as nodes join.
func (p *plan) cooling(s *Section) bool {
	return !p.in.Force && !s.idle() && s.MovedAt != 0 && p.in.Now < s.MovedAt+p.limits.CoolDown
}

// strideOf returns a step size that visits each of n sections once, in a scattered order. A new
// cluster has keys only in its first sections, so assigning sections in order would put all the
// load on one node.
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
