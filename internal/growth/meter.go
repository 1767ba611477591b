// Package growth measures how fast a Set's counters grow, and derives restore margins from that.
package growth

import (
	"math"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
)

const (
	// window is the period over which rates are averaged. It ends early at windowKeys keys.
	window     = 10 * time.Second
	windowKeys = 1 << 16
	// peakHalfLife lets a single burst fade, while a weekly peak stays within the headroom.
	peakHalfLife = 3 * 24 * time.Hour
	// Unbounded is the maximum that one window adds to Total. A difference of this size may be
	// saturated, so it is not an upper bound on growth.
	Unbounded = 1 << 40
)

// Reading is the state of a Meter. It is part of the replicated state.
type Reading struct {
	// Total only increases. Between two calls of Cut, no counter grew by more than Total did.
	Total uint64
	// Peak is the highest allocation rate of one key, in numbers per second, as of PeakMS (Unix ms).
	Peak   uint64
	PeakMS int64
}

// PeakAt is the peak rate after decay.
func (r Reading) PeakAt(now time.Time) uint64 {
	age := max(0, now.Sub(time.UnixMilli(r.PeakMS)))
	return uint64(math.Round(float64(r.Peak) * math.Exp2(-float64(age)/float64(peakHalfLife))))
}

// Meter sums the growth of the fastest key in each window, which bounds every
// key's growth in constant memory. The zero value is ready for concurrent use.
type Meter struct {
	mu      sync.Mutex
	reading Reading
	began   time.Time
	keys    map[terms.Key]grown
	most    grown
}

// grown is a key's growth in the current window. all is its total growth since the last Cut, and
// allocated is its growth from allocations.
type grown struct{ all, allocated uint64 }

// Add records an increase of a key's bound. A jump, such as an advance, does not count towards the
// rate.
func (m *Meter) Add(now time.Time, key terms.Key, by uint64, jump bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if elapsed := now.Sub(m.began).Abs(); m.keys == nil || elapsed >= window || len(m.keys) >= windowKeys {
		m.notePeak(now, max(elapsed, window/100))
		m.began, m.keys, m.most = now, make(map[terms.Key]grown, len(m.keys)), grown{}
	}
	g := m.keys[key]
	if g.all = min(g.all+by, Unbounded); g.all > m.most.all {
		m.reading.Total += g.all - m.most.all
		m.most.all = g.all
	}
	if !jump {
		g.allocated = min(g.allocated+by, Unbounded)
	}
	if g.allocated > m.most.allocated {
		m.most.allocated = g.allocated
		m.notePeak(now, window)
	}
	m.keys[key] = g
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

// Cut returns a reading to use as a baseline: all growth after the call is counted in full in
// Total.
func (m *Meter) Cut() Reading {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.most.all = 0
	for key, g := range m.keys {
		m.keys[key] = grown{allocated: g.allocated}
	}
	return m.reading
}

// Merge catches up with a stored reading, or with that of another replica.
func (m *Meter) Merge(r Reading) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.reading.Total = max(m.reading.Total, r.Total)
	if at := time.UnixMilli(max(r.PeakMS, m.reading.PeakMS)); r.PeakAt(at) > m.reading.PeakAt(at) {
		m.reading.Peak, m.reading.PeakMS = r.Peak, r.PeakMS
	}
}
