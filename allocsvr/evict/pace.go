package evict

import (
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/arena"
)

// pace decides which keys are old enough to evict. It is pure logic. A lap is one pass over all
// keys in the arena. A key's age is the number of consecutive aging laps in which its counter did
// not change; the laps' end times convert ages to durations.
//
// Under memory pressure whole pages are evicted, least recently used first. Each lap counts the
// pages that it keeps by age, and the next lap evicts from the oldest group. Pages in active use
// are evicted only while a caller waits for arena space.
type pace struct {
	idleAfter time.Duration // zero or negative disables idle eviction
	// ends holds the end times of the most recent aging laps, newest first.
	ends [arena.AgeMax]time.Duration
	laps int
	// evictAge is the minimum age at which a page is evicted under memory pressure.
	evictAge int
	// kept counts the pages not evicted in this lap, indexed by the age of their most recently used
	// key.
	kept [arena.AgeMax + 1]int
	// noCandidates is true if no page can be evicted until keys have aged further.
	noCandidates bool
}

func newPace(idleAfter time.Duration) pace { return pace{idleAfter: idleAfter, evictAge: arena.AgeMax} }

const (
	// pressedLapEvery is the interval between aging laps under memory pressure.
	pressedLapEvery = time.Second
	// agelessLapEvery is the interval between aging laps when idle eviction is disabled.
	agelessLapEvery = 30 * time.Minute
)

// lapEvery returns the interval between aging laps. Without memory pressure, AgeMax laps span more
// than idleAfter.
func (p *pace) lapEvery(pressed bool) time.Duration {
	if pressed {
		return min(pressedLapEvery, p.lapEvery(false))
	}
	if p.idleAfter <= 0 {
		return agelessLapEvery
	}
	return p.idleAfter / 2
}

// beginLap records the start of a lap. An aging lap increases the eviction age by one, because
// pages unused since the last lap become one lap older.
func (p *pace) beginLap(aging bool) {
	p.kept = [arena.AgeMax + 1]int{}
	if aging {
		p.evictAge = min(p.evictAge+1, arena.AgeMax)
	}
}

// endLap records the end of a lap. aged is true for an aging lap, and crowded is true if a request
// is waiting for arena space.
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

// idle reports whether a key of this age has certainly been unused for idleAfter.
func (p *pace) idle(age int, now time.Duration) bool {
	return p.idleAfter > 0 && age > 0 && age <= p.laps && now-p.ends[age-1] >= p.idleAfter
}

// evictable reports whether memory pressure evicts a page whose most recently used key has the
// given age.
func (p *pace) evictable(youngest int, crowded bool) bool {
	return youngest >= p.evictAge && (youngest > 0 || crowded)
}

// keep counts a page that is not evicted in this lap.
func (p *pace) keep(youngest int) { p.kept[youngest]++ }

// Hysteresis is how far below the high-water mark eviction stops, in percent of the arena.
const Hysteresis = 10

// waterMark holds the arena usage at which eviction starts (high) and stops (low).
type waterMark struct{ high, low int64 }

func waterMarkOf(limit int64, percent int) waterMark {
	if percent < 0 {
		return waterMark{high: limit, low: limit}
	}
	return waterMark{high: limit * int64(percent) / 100, low: limit * int64(max(percent-Hysteresis, 0)) / 100}
}

// pressed reports whether keys must be evicted. Usage that consists mostly of request IDs does not
// count, because the deduplication cache has its own limit.
func (g waterMark) pressed(before bool, keys, used, limit int64) bool {
	return keys > limit/4 && (used > g.high || before && used > g.low)
}
