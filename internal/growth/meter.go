// Package growth measures how fast a Set's counters grow, and derives restore margins from that.
package growth

import (
	"math"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
)

const (
	// window is the period over which rates are averaged. A window ends early once it tracks
	// windowKeys keys.
	window     = 10 * time.Second
	windowKeys = 1 << 16
	// peakHalfLife is the half-life of the recorded peak rate. It is short enough to forget a
	// one-time burst, and long enough that the Headroom factor still covers a weekly peak.
	peakHalfLife = 3 * 24 * time.Hour
	// Unbounded caps the growth that one time window adds to Reading.Total. A difference this large
	// between two readings therefore means that the real growth is unknown.
	Unbounded = 1 << 40
)

// Reading is the state of a Meter. It is part of the replicated state.
type Reading struct {
	// Total never decreases. Between two calls to Meter.Cut, it grows at least as much as any
	// counter.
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

// Meter computes an upper bound on the growth of every key in bounded memory, by adding up the
// growth of the fastest key in each time window. The zero value is ready for concurrent use.
type Meter struct {
	mu      sync.Mutex
	reading Reading
	began   time.Time
	keys    map[terms.Key]grown
	most    grown
}

// grown is a key's growth in the current time window. One field counts all increases since the last
// call to Cut, and the other only allocations.
type grown struct{ all, allocated uint64 }

// Add records an increase of a key's upper bound. If jump is true, as for an explicit advance, the
// increase does not count toward the peak rate.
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

// Cut returns a baseline reading. From then on, Reading.Total increases by at least as much as any
// key grows.
func (m *Meter) Cut() Reading {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.most.all = 0
	for key, g := range m.keys {
		m.keys[key] = grown{allocated: g.allocated}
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
