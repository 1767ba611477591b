// Package growth measures how fast a Set's counters grow, and derives restore margins from that.
package growth

import (
	"math"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
)

const (
	// window is the period over which rates are averaged. To limit memory, a period ends early once
	// windowKeys different keys have grown in it.
	window     = 10 * time.Second
	windowKeys = 1 << 16
	// peakHalfLife is the half-life of the recorded peak rate. It is long enough that, after a
	// week, the decayed rate multiplied by Headroom still exceeds the original peak.
	peakHalfLife = 3 * 24 * time.Hour
	// Unbounded caps the growth that a Meter records per time window. If Reading.Total has
	// increased by this much, it is no longer an upper bound on the real growth.
	Unbounded = 1 << 40
)

// Reading is the state of a Meter. It is part of the replicated state.
type Reading struct {
	// Total never decreases. Its increase since any call to Meter.Cut is an upper bound on the
	// growth of each counter since that call.
	Total uint64
	// Peak is the highest allocation rate of one key, in numbers per second, as of PeakMS (Unix ms).
	Peak   uint64
	PeakMS int64
}

// PeakAt returns Peak, decayed exponentially from PeakMS to the given time.
func (r Reading) PeakAt(now time.Time) uint64 {
	age := max(0, now.Sub(time.UnixMilli(r.PeakMS)))
	return uint64(math.Round(float64(r.Peak) * math.Exp2(-float64(age)/float64(peakHalfLife))))
}

// Meter computes an upper bound on how much any one counter has grown. To limit memory, it divides
// time into windows, and adds up the growth of the fastest-growing counter in each window. The zero
// value is ready for concurrent use.
type Meter struct {
	mu      sync.Mutex
	reading Reading
	began   time.Time
	// Keys are hashed to 64 bits for faster lookups. A collision can only overestimate the growth.
	keys map[uint64]grown
	most grown
}

// grown is a key's growth in the current time window. The first field counts every increase since
// the last call to Meter.Cut. The second counts only increases caused by allocations.
type grown struct{ all, allocated uint64 }

// Add records that a key's stored upper bound has increased. Set jump for an explicit advance of
// the counter, which must not count toward the peak rate.
func (m *Meter) Add(now time.Time, key terms.Key, by uint64, jump bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if elapsed := now.Sub(m.began).Abs(); m.keys == nil || elapsed >= window || len(m.keys) >= windowKeys {
		m.notePeak(now, max(elapsed, window/100))
		m.began, m.keys, m.most = now, make(map[uint64]grown, len(m.keys)), grown{}
	}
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
		m.notePeak(now, window)
	}
	m.keys[hash] = g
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

// Cut starts a new measurement and returns the current reading as its baseline. From then on,
// Reading.Total grows at least as much as any single counter.
func (m *Meter) Cut() Reading {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.most.all = 0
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
