// Package growth measures how fast a Set's counters grow, and derives restore margins from that.
package growth

import (
	"math"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
)

const (
	// period is the time over which allocation rates are averaged.
	period = 10 * time.Second
	// roundKeys is the most keys that a round remembers. It limits the memory of a Meter.
	roundKeys = 1 << 16
	// crowdedKeys is the number of remembered keys at which a round becomes crowded, and starts to use the filter.
	crowdedKeys = roundKeys / 2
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

// Meter estimates the growth of the fastest-growing counter, and never underestimates it. A restore
// must skip the numbers that were issued after its backup, so too high an estimate only widens a gap,
// while too low an estimate could repeat a number. The zero value is ready for concurrent use.
//
// A Set can have too many keys to keep a sum for each, so the meter works with upper bounds:
//
//   - A period is the interval over which Reading.Peak is measured. The rate of a period is the most
//     numbers that one key was allocated in it, divided by its length.
//   - A round is a part of a period during which the meter keeps a sum for each key. The round ends with
//     its period, or earlier if it remembers roundKeys keys. The meter then forgets the keys, and keeps
//     only the largest sum. No key can have grown by more than the largest sums of all rounds together,
//     and those add up to Reading.Total.
//   - The filter keeps rounds long. Every round adds to Total, so millions of keys that grow only once,
//     as with their first calls, would inflate Total by filling round after round. A crowded round
//     therefore notes a further key only in a Bloom filter, and remembers the key when it grows for the
//     second time. Keys that grow once hardly ever end a round, so together they count as one key.
//   - A cut is a moment from which Total must bound the growth of every counter, such as the start of a
//     backup. It ends neither the round nor the period. See Meter.Cut.
type Meter struct {
	mu      sync.Mutex
	reading Reading
	// began is the start of the current period.
	began time.Time
	// allocatedEarlier bounds the allocations of any one key in the finished rounds of this period.
	allocatedEarlier uint64

	// The remaining fields describe the current round.
	//
	// keys has the sums of the remembered keys. It is indexed by a hash of the key. A collision is safe:
	// it only overstates growth.
	keys map[uint64]grown
	// once is the filter. It has the keys that have grown without an entry in keys. A false positive is
	// safe too: the key starts from mostOnce instead of zero. once is nil unless this round or the
	// previous one was crowded.
	once *keyFilter
	// mostOnce bounds the growth of each key that is only in the filter.
	mostOnce grown
	// most bounds the growth of every key. Its two fields may come from different keys. reading.Total
	// already includes most.all, so nothing is left to add when the round ends.
	most grown
	// mostCreated is the highest first value of a new key since the last cut. reading.Total already includes it.
	mostCreated uint64
}

// grown is a key's growth in the current round.
type grown struct {
	// all counts every increase since the last cut. It determines Reading.Total.
	all uint64
	// allocated counts only the increases caused by allocations, regardless of cuts. It determines Reading.Peak.
	allocated uint64
}

// Add records that a key's stored counter has increased. If jump is true, the increase was an
// explicit advance, and does not count toward the peak allocation rate.
func (m *Meter) Add(now time.Time, key terms.Key, by uint64, jump bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.rotate(now)
	hash := key.Hi*0x9e3779b97f4a7c15 ^ key.Lo ^ uint64(key.Space)<<48
	g, remember := m.grownSoFar(hash)
	g.all = min(g.all+by, Unbounded)
	// Total already covers a key that stays behind the round's fastest key, so only a lead adds to it.
	if g.all > m.most.all {
		lead := g.all - m.most.all
		m.reading.Total += lead
		m.most.all = g.all
	}
	if !jump {
		g.allocated = min(g.allocated+by, Unbounded)
	}
	if g.allocated > m.most.allocated {
		m.most.allocated = g.allocated
		m.notePeak(now)
	}
	if remember {
		m.keys[hash] = g
	} else {
		m.mostOnce = grown{max(m.mostOnce.all, g.all), max(m.mostOnce.allocated, g.allocated)}
	}
}

// grownSoFar returns an upper bound of a key's growth in this round, and whether the key gets an entry in m.keys.
func (m *Meter) grownSoFar(hash uint64) (g grown, remember bool) {
	if sum, known := m.keys[hash]; known || !m.crowded() {
		return sum, true
	}
	if m.once == nil {
		m.once = new(keyFilter)
	}
	if again := m.once.add(hash); again {
		// The filter does not store the size of the key's first increase, so assume the largest.
		return m.mostOnce, true
	}
	return grown{}, false
}

// crowded reports whether the current round notes further keys in the filter first.
func (m *Meter) crowded() bool { return len(m.keys) >= crowdedKeys }

// AddCreated records that a key was created with a counter above zero, as in an import. It is much
// cheaper than Add, because it does not remember the key: a key is created once, so it cannot grow by
// more than the highest first value plus the highest later increase.
func (m *Meter) AddCreated(now time.Time, by uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.rotate(now)
	if by = min(by, Unbounded); by > m.mostCreated {
		m.reading.Total += by - m.mostCreated
		m.mostCreated = by
	}
}

// rotate starts a new round if the period is over or the current round is full. In the first case, it
// also starts a new period.
func (m *Meter) rotate(now time.Time) {
	firstUse := m.keys == nil
	// The absolute value keeps a clock that was set back from prolonging the period.
	periodOver := now.Sub(m.began).Abs() >= period
	roundFull := len(m.keys) >= roundKeys
	switch {
	case firstUse || periodOver:
		m.began, m.allocatedEarlier = now, 0
	case roundFull:
		// The period goes on without its keys, so assume that one key is the fastest in all its rounds.
		m.allocatedEarlier = min(m.allocatedEarlier+m.most.allocated, Unbounded)
	default:
		return
	}
	if m.crowded() {
		// The memory is reused, because the next round is probably crowded too.
		clear(m.keys)
		if m.once != nil {
			clear(m.once[:])
		}
	} else {
		// A map does not shrink, so a new one releases the memory of an earlier crowded round.
		m.keys, m.once = make(map[uint64]grown, len(m.keys)), nil
	}
	m.most, m.mostOnce, m.mostCreated = grown{}, grown{}, 0
}

// notePeak records the rate of the current period if it exceeds the decayed peak. It divides by the whole
// period even before the period is over, so that a short burst does not count as a sustained rate.
func (m *Meter) notePeak(now time.Time) {
	allocatedInPeriod := m.allocatedEarlier + m.most.allocated
	perSecond := allocatedInPeriod / uint64(period/time.Second)
	if perSecond > m.reading.PeakAt(now) {
		m.reading.Peak, m.reading.PeakMS = perSecond, now.UnixMilli()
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
//
// Read cannot start a measurement. If one key has grown by 100 in this round, another key can then grow
// by 100 without changing Total. Cut therefore resets the sums that determine Total. It keeps the sums
// of allocations, so that a backup does not lower the measured rate.
func (m *Meter) Cut() Reading {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.most.all, m.mostOnce.all, m.mostCreated = 0, 0, 0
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
	// Peaks decay, so they are comparable only at the same time.
	later := time.UnixMilli(max(r.PeakMS, m.reading.PeakMS))
	if r.PeakAt(later) > m.reading.PeakAt(later) {
		m.reading.Peak, m.reading.PeakMS = r.Peak, r.PeakMS
	}
}
