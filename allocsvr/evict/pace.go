package evict

import (
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/arena"
)

// pace is the eviction policy; it does no I/O. A key's age is the number of periodic scans since
// the key was last used.
//
// When memory is short, whole pages of keys are evicted, oldest first. Pages in active use are
// evicted only while a request is waiting for memory.
type pace struct {
	idleAfter time.Duration // zero or negative disables idle eviction
	// End times of the latest scans that updated key ages, newest first.
	ends [arena.AgeMax]time.Duration
	laps int
	// evictAge is the minimum age at which a page is evicted under memory pressure.
	evictAge int
	// Number of pages that the current scan did not evict, indexed by age.
	kept [arena.AgeMax + 1]int
	// noCandidates is true if all pages were used too recently to be evicted.
	noCandidates bool
}

func newPace(idleAfter time.Duration) pace { return pace{idleAfter: idleAfter, evictAge: arena.AgeMax} }

const (
	// pressedLapEvery is how often key ages are updated under memory pressure.
	pressedLapEvery = time.Second
	// agelessLapEvery is how often key ages are updated when idle eviction is disabled.
	agelessLapEvery = 30 * time.Minute
)

// lapEvery returns the interval between the scans that update key ages. The interval is at most a
// second when memory is short.
func (p *pace) lapEvery(pressed bool) time.Duration {
	if pressed {
		return min(pressedLapEvery, p.lapEvery(false))
	}
	if p.idleAfter <= 0 {
		return agelessLapEvery
	}
	return p.idleAfter / 2
}

// beginLap starts a scan. An aging scan adds 1 to the age of every idle key, so evictAge rises by 1
// to keep selecting the same pages.
func (p *pace) beginLap(aging bool) {
	p.kept = [arena.AgeMax + 1]int{}
	if aging {
		p.evictAge = min(p.evictAge+1, arena.AgeMax)
	}
}

// endLap records the end of a scan and picks the minimum age at which the next scan evicts pages.
func (p *pace) endLap(now time.Duration, aged, crowded bool) {
	if aged {
		copy(p.ends[1:], p.ends[:])
		p.ends[0] = now
		p.laps++
	}
	p.evictAge = arena.AgeMax
	for p.evictAge > 0 && p.kept[p.evictAge] == 0 {
		p.evictAge--
	}
	p.noCandidates = p.evictAge == 0 && !crowded
}

func (p *pace) idle(age int, now time.Duration) bool {
	return p.idleAfter > 0 && age > 0 && age <= p.laps && now-p.ends[age-1] >= p.idleAfter
}

// evictable reports whether a page is old enough to evict under memory pressure. A page's age is
// that of its most recently used key.
func (p *pace) evictable(youngest int, crowded bool) bool {
	return youngest >= p.evictAge && (youngest > 0 || crowded)
}

func (p *pace) keep(youngest int) { p.kept[youngest]++ }

// hysteresis is how far below the high-water mark eviction stops, in percent of the arena.
const hysteresis = 10

// waterMark holds the arena usage at which eviction starts (high) and stops (low).
type waterMark struct{ high, low int64 }

func waterMarkOf(limit int64, percent int) waterMark {
	if percent < 0 {
		return waterMark{high: limit, low: limit}
	}
	return waterMark{high: limit * int64(percent) / 100, low: limit * int64(max(percent-hysteresis, 0)) / 100}
}

// Reports whether memory is so short that keys must be evicted. The result is false while keys fill
// at most a quarter of the arena, because evicting them would free little.
func (g waterMark) pressed(before bool, keys, used, limit int64) bool {
	return keys > limit/4 && (used > g.high || before && used > g.low)
}
