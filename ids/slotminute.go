package ids

import (
	"context"
	"errors"
	"strconv"
	"sync/atomic"
	"time"
)

// slotMinute records which IDs this process has reserved for one minute. The same offsets are
// reserved in each of the 60 seconds. A new reservation replaces the struct with a copy.
type slotMinute struct {
	number int64
	// The number of IDs that this process may issue for each second of the minute.
	places uint32
	runs   []placeRun
	at     uint32
	// full is set when no more IDs can be reserved for this minute.
	full bool
	// renewed is set once a prefetch of more IDs has started.
	renewed atomic.Bool
}

type placeRun struct{ first, count uint32 }

// placesMin is the fewest IDs per second that a process reserves at a time.
const placesMin = 10

// The place method returns the offset, among a second's 5000 IDs, of the i-th one that this process
// reserved.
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

// lacks reports whether m, which may be nil, is from before the given minute.
func (g *TimeSlots) lacks(m *slotMinute, number int64) bool {
	return m == nil || m.number < number
}

func (g *TimeSlots) openMinute(ctx context.Context, number int64) error {
	m := g.minute(number).Load()
	switch {
	case g.lacks(m, number):
		return g.reservations.await(ctx, number, g.reserve(number, 0, placesMin))
	case m.number > number:
		return errSlotsReused
	}
	return nil
}

// reserve returns a function that reserves more IDs for a minute. That function does
// nothing if another goroutine has reserved more in the meantime.
func (g *TimeSlots) reserve(number int64, seen, wanted uint32) func(context.Context) error {
	return func(ctx context.Context) error {
		current := g.minute(number)
		old := current.Load()
		m := old
		if g.lacks(m, number) {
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
		places.earliestReservation = places.minute.Add(-MessageAheadMax - reservationLead)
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
