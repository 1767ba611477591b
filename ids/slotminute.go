package ids

import (
	"context"
	"errors"
	"strconv"
	"sync/atomic"
	"time"
)

// slotMinute holds the slot indexes that this process has claimed for one minute. Each second of
// that minute uses the same indexes, in the order in which they were claimed. Claiming more indexes
// replaces the slotMinute with an extended copy.
type slotMinute struct {
	number int64
	// m.places is the total number of claimed indexes.
	places uint32
	runs   []placeRun
	// m.at selects the pool counter that the last claim used.
	at uint32
	// full is set when the minute has no more indexes to claim.
	full bool
	// renewed is set once a prefetch of more indexes has started.
	renewed atomic.Bool
}

type placeRun struct{ first, count uint32 }

// placesMin is the minimum number of slot indexes that one claim requests.
const placesMin = 10

// place returns the slot index of the i-th ID in a second.
func (m *slotMinute) place(i uint32) int64 {
	for _, r := range m.runs {
		if i < r.count {
			return int64(r.first + i)
		}
		i -= r.count
	}
	panic("ids: a place beyond those of its minute") // callers check that i < m.places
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

// openMinute claims the first slot indexes of a minute, unless this process already has some.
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

// claim returns a function that claims more slot indexes for a minute. The seen parameter is the
// number of indexes that the caller saw; if the minute has gained more since, the function does
// nothing.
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
