package ids

import (
	"context"
	"errors"
	"strconv"
	"sync/atomic"
	"time"
)

// slotMinute is what this process owns of a minute of message time: places, the same ones
// in each of its seconds. A second takes them in the order in which they were claimed.
// It is replaced when more are claimed, and what was there stays in front.
type slotMinute struct {
	number int64
	// places is how many there are: the sum of runs.
	places uint32
	runs   []placeRun
	// at is the counter that the last ones came from.
	at uint32
	// full: there are no more to claim.
	full bool
	// renewed: more were claimed ahead, or are being.
	renewed atomic.Bool
}

type placeRun struct{ first, count uint32 }

// placesMin is the least that is claimed at once.
const placesMin = 10

// place is the n of the i-th id of a second.
func (m *slotMinute) place(i uint32) int64 {
	for _, r := range m.runs {
		if i < r.count {
			return int64(r.first + i)
		}
		i -= r.count
	}
	panic("ids: a place beyond those of its minute") // i < m.places is checked before it is taken
}

// with is the minute with a further run.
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
	return &g.minutes[uint64(number)%(reachSeconds/secondsMinute)]
}

// openMinute claims the first places of a minute, unless there are some.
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

// claim gets up to so many more places for the seconds of a minute, if there are still as
// few as its caller saw.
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
		places.minute = time.Unix(number*secondsMinute-slotZone, 0)
		places.opens = places.minute.Add(-MessageAheadMax - claimLead)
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
