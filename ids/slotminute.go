package ids

import (
	"context"
	"errors"
	"strconv"
	"sync/atomic"
	"time"
)

// slotMinute lists the time-slot IDs that this process has reserved for one minute. Each entry is a
// position within a second, and applies to all 60 seconds. The list is extended by copy-on-write.
type slotMinute struct {
	number int64
	// places is how many IDs per second this process has reserved.
	places uint32
	runs   []placeRun
	// at selects which of the pool's counters the next reservation tries first.
	at uint32
	// full is set when no more IDs can be reserved for this minute.
	full bool
	// renewed is set once a prefetch of more IDs has started.
	renewed atomic.Bool
}

type placeRun struct{ first, count uint32 }

// placesMin is the size of the smallest reservation, in IDs per second.
const placesMin = 10

// place maps i, an index into this process's reserved IDs for a second, to an index into all 5000.
func (m *slotMinute) place(i uint32) int64 {
	for _, r := range m.runs {
		if i < r.count {
			return int64(r.first + i)
		}
		i -= r.count
	}
	panic("ids: a place beyond those of its minute")
}

func (m *slotMinute) with(first, count, at uint32) *slotMinute {
	next := &slotMinute{number: m.number, places: m.places + count, at: at}
	next.runs = append(next.runs, m.runs...)
	if last := len(next.runs) - 1; last >= 0 && next.runs[last].first+next.runs[last].count == first {
		next.runs[last].count += count
	} else {
		next.runs = append(next.runs, placeRun{first, count})
	}
	return next
}

func (g *TimeSlots) minute(number int64) *atomic.Pointer[slotMinute] {
	return &g.minutes[uint64(number)%(reachSeconds/secondsPerMinute)]
}

func (g *TimeSlots) openMinute(ctx context.Context, number int64) error {
	m := g.minute(number).Load()
	switch {
	case m == nil || m.number < number:
		return g.claims.await(ctx, number, g.claim(number, 0, placesMin))
	case m.number > number:
		return errSlotsReused
	}
	return nil
}

// claim returns a function that reserves more IDs for a minute. The function does nothing if
// another goroutine has already done so, that is, if the minute's places field exceeds seen.
func (g *TimeSlots) claim(number int64, seen, wanted uint32) func(context.Context) error {
	return func(ctx context.Context) error {
		current := g.minute(number)
		old := current.Load()
		m := old
		if m == nil || m.number < number {
			m = &slotMinute{number: number}
		}
		if m.number > number {
			return errSlotsReused
		}
		if m.places > seen || m.full {
			return nil
		}
		places := g.places
		places.key += "/" + strconv.FormatInt(number, 10)
		places.minute = time.Unix(number*secondsPerMinute-slotZone, 0)
		places.earliestClaim = places.minute.Add(-MessageAheadMax - claimLead)
		at := m.at
		first, count, err := places.take(ctx, &at, max(wanted, placesMin))
		lost, isLost := errors.AsType[*lostMinuteError](err)
		if isLost {
			g.lost.Store(lost)
		}
		switch {
		case isLost, errors.Is(err, ErrUsedUp):
			m = &slotMinute{number: number, places: m.places, runs: m.runs, at: at, full: true}
		case err != nil:
			return err
		default:
			m = m.with(first, count, at)
		}
		if !current.CompareAndSwap(old, m) {
			return errSlotsReused
		}
		return nil
	}
}
