package ids

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync/atomic"
	"time"
)

// timeline generates the (time tick, worker number, sequence number) triples from which IDs are
// built. The triples are unique across processes, and ascending within a process.
type timeline struct {
	clock *clock
	// epoch is the Unix time of timestamp 0, and unit is the length of a tick, both in nanoseconds.
	epoch, unit int64
	// ticks is the number of ticks that the layout can represent.
	ticks        int64
	sequenceBits uint8
	workers      pool
	// How many processes may share each worker number, or nil if none are shared. A slice here
	// would make the generator types incomparable with ==.
	shares *[16]uint32
	// A bit mask that limits the random sequence number with which each clock tick starts.
	scatter int64
	// ranged is true if the cluster's range of Snowflake workers applies.
	ranged bool

	cursor       atomic.Pointer[cursor]
	reservations *reservations
}

// cursor tracks the last ID generated. If the clock steps back, the generator starts a new cursor
// with a new worker number, so IDs cannot repeat.
type cursor struct {
	// The timestamp and sequence number of the last ID, packed into one value that only increases.
	last atomic.Int64
	// minute is the minute in which IDs are being generated, or nil before the first reservation.
	minute atomic.Pointer[ownedMinute]
}

// ownedMinute is this process's reservation for one minute: the timestamps [from, to), a worker
// number and a range of sequence numbers.
type ownedMinute struct {
	number, from, to int64
	share
	// ahead is the tick at which to prefetch the next minute's worker number. renewed is set once
	// that prefetch has started.
	ahead   int64
	renewed atomic.Bool
	next    atomic.Pointer[ownedMinute]
}

type moment struct {
	tick             int64
	worker, sequence uint32
}

// runAhead is how far an ID's timestamp may be in the future. It lets a burst of calls proceed
// without waiting for the clock.
const runAhead = 100 * time.Millisecond

func (l *timeline) next(ctx context.Context) (moment, error) {
	if err := checkCounter(l.workers.counter); err != nil {
		return moment{}, err
	}
	for {
		now := l.now()
		if now < 0 {
			return moment{}, l.outOfReach(now)
		}
		c := l.cursor.Load()
		if c == nil {
			l.cursor.CompareAndSwap(nil, &cursor{})
			continue
		}
		last := c.last.Load()
		next := last + 1
		if start := now << l.sequenceBits; last < start {
			next = start | rand.Int64()&l.scatter
		}
		tick := next >> l.sequenceBits
		if ahead := (tick - now) * l.unit; ahead > int64(runAhead) && tick > now+1 {
			if err := ctx.Err(); err != nil {
				return moment{}, err
			}
			if !l.rewind(c, tick) {
				pause(ctx, min(time.Duration(ahead)-runAhead/2, rewindMin))
			}
			continue
		}
		m := c.minute.Load()
		if m == nil || tick >= m.to {
			if err := l.enter(ctx, c, m, tick); err != nil {
				return moment{}, err
			}
			continue
		}
		// Another goroutine has moved on to a later minute, or the clock was set back. Retry.
		if tick < m.from {
			l.rewind(c, m.from)
			continue
		}
		start := tick << l.sequenceBits
		if next = max(next, start+m.first); next > start+m.last {
			c.last.CompareAndSwap(last, start+1<<l.sequenceBits-1) // this process has used up its sequence numbers for this tick
			continue
		}
		if !c.last.CompareAndSwap(last, next) {
			continue
		}
		if tick >= m.ahead && !m.renewed.Load() && m.renewed.CompareAndSwap(false, true) {
			l.reservations.begin(m.number+1, l.reserve(c, m, m.number+1))
		}
		return moment{tick, m.worker, uint32(next & (1<<l.sequenceBits - 1))}, nil
	}
}

// If the last ID's timestamp is more than rewindMin in the future, the clock must have been set
// back. A burst of IDs never runs that far ahead.
const rewindMin = 3 * time.Second

// rewind resets the generator to the current time if the clock has stepped far back, and reports
// whether it did.
func (l *timeline) rewind(c *cursor, tick int64) bool {
	if tick-l.now() <= int64(rewindMin)/l.unit {
		return false
	}
	l.cursor.CompareAndSwap(c, &cursor{})
	return true
}

// enter switches to the minute that contains the given timestamp. It reserves a worker number for
// that minute unless one was prefetched.
func (l *timeline) enter(ctx context.Context, c *cursor, from *ownedMinute, tick int64) error {
	if tick >= l.ticks {
		return l.outOfReach(tick)
	}
	number := tick / l.perMinute()
	if from != nil {
		if next := from.next.Load(); next != nil && next.number == number {
			c.minute.CompareAndSwap(from, next)
			return nil
		}
	}
	if err := l.reservations.await(ctx, number, l.reserve(c, from, number)); err != nil {
		return fmt.Errorf("no worker number for the minute of %s: %w", l.time(tick), err)
	}
	if from == nil {
		return nil
	}
	if next := from.next.Load(); next != nil {
		c.minute.CompareAndSwap(from, next)
	}
	return nil
}

// reserve returns a function that reserves a worker number for the given minute.
func (l *timeline) reserve(c *cursor, from *ownedMinute, number int64) func(context.Context) error {
	return func(ctx context.Context) error {
		m := &ownedMinute{number: number, from: number * l.perMinute(), to: min((number+1)*l.perMinute(), l.ticks)}
		follows := &c.minute
		if from != nil {
			follows = &from.next
		}
		old := follows.Load()
		if old != nil && old.number >= number {
			return nil
		}
		workers := l.workers
		if l.ranged { // Look it up for each minute, so that a running generator follows a change.
			var err error
			if workers, err = workers.ownWorkers(); err != nil {
				return err
			}
		}
		workers.key += "/" + strconv.FormatInt(number, 10)
		workers.earliestReservation = l.time(m.from).Add(-reservationLead)
		reserved, err := l.takeShare(ctx, workers)
		if errors.Is(err, ErrUsedUp) {
			return workers.workersUsedUp(ctx)
		}
		if err != nil {
			return err
		}
		if l.ranged {
			// While it waited, the client may have left a closed cluster for the real one, which has its own range.
			if now, err := l.workers.ownWorkers(); err != nil || now.firstCounter != workers.firstCounter || now.size != workers.size {
				return err // Without an error, the caller reserves again.
			}
		}
		m.share = reserved
		// Prefetch the next worker number 15 to 30 s into the minute, at random, to spread the
		// load. Wait at least a second, so that short-lived processes do not waste a number.
		m.ahead = max(m.from+l.perMinute()/4+rand.Int64N(l.perMinute()/4+1), l.now()+l.perMinute()/60)
		follows.CompareAndSwap(old, m)
		return nil
	}
}

func (l *timeline) outOfReach(tick int64) error {
	wall, _ := l.clock.read()
	if actual := (wall - l.epoch) / l.unit; actual >= 0 && actual < l.ticks && tick-actual > int64(rewindMin)/l.unit {
		return fmt.Errorf("%w: the clock was ahead when this generator started, which is still at %s: restart the process", ErrOutOfReach, l.time(tick))
	}
	return fmt.Errorf("%w: the clock says %s, and these ids cover times from %s to %s: set the clock, or use another layout and name",
		ErrOutOfReach, l.time(tick), l.time(0), l.time(l.ticks-1))
}

func (l *timeline) now() int64 { return (l.clock.now() - l.epoch) / l.unit }

func (l *timeline) perMinute() int64 { return int64(time.Minute) / l.unit }

func (l *timeline) time(tick int64) time.Time { return timeOf(l.epoch, l.unit, tick) }

func timeOf(epoch, unit, tick int64) time.Time {
	perSecond := int64(time.Second) / unit
	return time.Unix(tick/perSecond, tick%perSecond*unit).Add(time.Duration(epoch)).UTC()
}
