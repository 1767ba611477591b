// Package growth measures how fast a Set's counters grow, and derives restore margins from that.
package growth

import (
	"math"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
)

const (
	// period is the time over which rates are averaged. To limit memory, a period ends early once
	// periodKeys different keys have grown in it.
	period     = 10 * time.Second
	periodKeys = 1 << 16
	// The recorded peak rate halves every peakHalfLife. The decay is slow enough that the restore
	// margin still covers a peak from a week ago.
	peakHalfLife = 3 * 24 * time.Hour
	// Unbounded is the largest growth that a Meter can measure. If Reading.Total has increased by
	// this much, the counters may have grown by any amount.
	Unbounded = 1 << 40
)

// Reading is the state of a Meter. It is part of the replicated state.
type Reading struct {
	// Total is a running sum of counter growth. Since any call to Meter.Cut, no counter has grown
	// by more than Total has.
	Total uint64
	// Peak is the highest allocation rate of one key, in numbers per second, as of PeakMS (Unix ms).
	Peak   uint64
	PeakMS int64
}

// PeakAt returns the peak allocation rate at the given time. The rate decays exponentially after it
// is recorded.
func (r Reading) PeakAt(now time.Time) uint64 {
	age := max(0, now.Sub(time.UnixMilli(r.PeakMS)))
	return uint64(math.Round(float64(r.Peak) * math.Exp2(-float64(age)/float64(peakHalfLife))))
}

// Meter estimates the growth of the fastest-growing counter, and never underestimates it. To save
// memory, it keeps only the sum of the largest increase in each period. The zero value is
// ready for concurrent use.
type Meter struct {
	mu      sync.Mutex
	reading Reading
	began   time.Time
	// keys is indexed by a hash of the key. A collision is safe: it only overstates growth.
	keys map[uint64]grown
	most grown
	// mostCreated is the highest first value of a new key in this period, since the last Cut.
	mostCreated uint64
}

// grown is a key's growth in the current period. The first field counts every increase since
// the last call to Meter.Cut. The second counts only increases caused by allocations.
type grown struct{ all, allocated uint64 }

// Add records that a key's stored counter has increased. If jump is true, the increase was an
// explicit advance, and does not count toward the peak allocation rate.
func (m *Meter) Add(now time.Time, key terms.Key, by uint64, jump bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.rotatePeriod(now)
	hash := key.Hi*0x9e3779b97f4a7c15 ^ key.Lo ^ uint64(key.Space)<<48
	g := m.keys[hash]
	if g.all = min(g.all+by, Unbounded); g.all > m.most.all {
		m.reading.Total += g.all - m.most.all
		m.most.all = g.all
	}
	if !jump {
		g.allocated = min(g.allocated+by, Unbounded)
	}
	if g.allocated > m.most.allocated {
		m.most.allocated = g.allocated
		m.notePeak(now, period)
	}
	m.keys[hash] = g
}

// AddCreated records that a key was created with a counter above zero, as in an import. It is much
// cheaper than Add, because it does not remember the key: a key is created once, so it cannot grow by
// more than the highest first value plus the highest later increase.
func (m *Meter) AddCreated(now time.Time, by uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.rotatePeriod(now)
	if by = min(by, Unbounded); by > m.mostCreated {
		m.reading.Total += by - m.mostCreated
		m.mostCreated = by
	}
}

// rotatePeriod starts a new period if the current one is over or full.
func (m *Meter) rotatePeriod(now time.Time) {
	elapsed := now.Sub(m.began).Abs()
	if m.keys != nil && elapsed < period && len(m.keys) < periodKeys {
		return
	}
	m.notePeak(now, max(elapsed, period/100))
	if len(m.keys) < periodKeys { // a full map is reused, because the next period probably fills too
		m.keys = make(map[uint64]grown, len(m.keys))
	}
	clear(m.keys)
	m.began, m.most, m.mostCreated = now, grown{}, 0
}

func (m *Meter) notePeak(now time.Time, elapsed time.Duration) {
	if rate := uint64(float64(m.most.allocated) / elapsed.Seconds()); rate > m.reading.PeakAt(now) {
		m.reading.Peak, m.reading.PeakMS = rate, now.UnixMilli()
	}
}

// Read returns the current reading.
func (m *Meter) Read() Reading {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.reading
}

// Cut starts a new measurement and returns the current reading. To get an upper bound on any
// counter's growth since the call, subtract this reading's Total from a later one.
func (m *Meter) Cut() Reading {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.most.all, m.mostCreated = 0, 0
	for hash, g := range m.keys {
		m.keys[hash] = grown{allocated: g.allocated}
	}
	return m.reading
}

// Merge combines a stored reading, or another replica's, with this meter's by keeping the higher
// total and the higher peak.
func (m *Meter) Merge(r Reading) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.reading.Total = max(m.reading.Total, r.Total)
	if at := time.UnixMilli(max(r.PeakMS, m.reading.PeakMS)); r.PeakAt(at) > m.reading.PeakAt(at) {
		m.reading.Peak, m.reading.PeakMS = r.Peak, r.PeakMS
	}
}
