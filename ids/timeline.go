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

// timeline gives out moments: a tick of time, a worker number that is this process's own
// in the tick's minute, and a sequence number within the tick. No two processes get the
// same moment, and in one process each comes after the last.
type timeline struct {
	clock *clock
	// epoch is tick 0, in nanoseconds since 1970; unit is a tick's length, in nanoseconds.
	epoch, unit int64
	// ticks is how many there are.
	ticks        int64
	sequenceBits uint8
	workers      pool

	// last is the last tick << sequenceBits | sequence that was given. It only grows.
	last atomic.Int64
	// minute is the one that ids are made in; nil before the first.
	minute atomic.Pointer[ownedMinute]
	claims *claims
}

// ownedMinute is a minute of ticks [from, to) in which a worker number is ours, for good.
type ownedMinute struct {
	number, from, to int64
	worker           uint32
	// next is claimed once a tick has reached ahead, for which renewed is set.
	ahead   int64
	renewed atomic.Bool
	next    atomic.Pointer[ownedMinute]
}

type moment struct {
	tick             int64
	worker, sequence uint32
}

// runAhead is how far ids may be ahead of the clock, so that a burst need not wait.
const runAhead = 100 * time.Millisecond

func (l *timeline) next(ctx context.Context) (moment, error) {
	for {
		now := l.now()
		if now < 0 {
			return moment{}, l.outOfReach(now)
		}
		last := l.last.Load()
		next := max(last+1, now<<l.sequenceBits)
		tick := next >> l.sequenceBits
		if ahead := (tick - now) * l.unit; ahead > int64(runAhead) && tick > now+1 {
			if err := ctx.Err(); err != nil {
				return moment{}, err
			}
			pause(ctx, time.Duration(ahead)-runAhead/2)
			continue
		}
		m := l.minute.Load()
		if m == nil || tick >= m.to {
			if err := l.enter(ctx, m, tick); err != nil {
				return moment{}, err
			}
			continue
		}
		// Again if others were faster, and perhaps in a later minute already.
		if tick < m.from || !l.last.CompareAndSwap(last, next) {
			continue
		}
		if tick >= m.ahead && !m.renewed.Load() && m.renewed.CompareAndSwap(false, true) {
			l.claims.begin(m.number+1, l.claim(m, m.number+1))
		}
		return moment{tick, m.worker, uint32(next & (1<<l.sequenceBits - 1))}, nil
	}
}

// enter goes on from a minute to that of a tick, which it claims if that was not done ahead.
func (l *timeline) enter(ctx context.Context, from *ownedMinute, tick int64) error {
	if tick >= l.ticks {
		return l.outOfReach(tick)
	}
	number := tick / l.perMinute()
	if from != nil {
		if next := from.next.Load(); next != nil && next.number == number {
			l.minute.CompareAndSwap(from, next)
			return nil
		}
	}
	if err := l.claims.await(ctx, number, l.claim(from, number)); err != nil {
		return fmt.Errorf("no worker number for the minute of %s: %w", l.time(tick), err)
	}
	if from == nil {
		return nil
	}
	if next := from.next.Load(); next != nil {
		l.minute.CompareAndSwap(from, next)
	}
	return nil
}

// claim gets a worker number for a minute and has it follow another minute, or be the first.
func (l *timeline) claim(from *ownedMinute, number int64) func(context.Context) error {
	return func(ctx context.Context) error {
		m := &ownedMinute{number: number, from: number * l.perMinute(), to: min((number+1)*l.perMinute(), l.ticks)}
		follows := &l.minute
		if from != nil {
			follows = &from.next
		}
		old := follows.Load()
		if old != nil && old.number >= number {
			return nil
		}
		workers := l.workers
		workers.key += "/" + strconv.FormatInt(number, 10)
		workers.opens = l.time(m.from).Add(-claimLead)
		// Every minute starts at the first counter: pool.withheld relies on that.
		worker, _, err := workers.take(ctx, new(uint32), 1)
		if errors.Is(err, ErrUsedUp) {
			return fmt.Errorf("all %d are %w: have fewer processes start in a minute, or share a generator", workers.size, err)
		}
		if err != nil {
			return err
		}
		m.worker = worker
		// Some time in the second quarter, so that processes do not all ask at once; but
		// not in a process's first second, which may be its last one, too.
		m.ahead = max(m.from+l.perMinute()/4+rand.Int64N(l.perMinute()/4+1), l.now()+l.perMinute()/60)
		follows.CompareAndSwap(old, m)
		return nil
	}
}

func (l *timeline) outOfReach(tick int64) error {
	return fmt.Errorf("%w: the clock says %s, and these ids cover times from %s to %s: set the clock, or use another layout and name",
		ErrOutOfReach, l.time(tick), l.time(0), l.time(l.ticks-1))
}

// now is the present tick.
func (l *timeline) now() int64 { return (l.clock.now() - l.epoch) / l.unit }

func (l *timeline) perMinute() int64 { return int64(time.Minute) / l.unit }

// time is when a tick begins.
func (l *timeline) time(tick int64) time.Time { return timeOf(l.epoch, l.unit, tick) }

func timeOf(epoch, unit, tick int64) time.Time {
	perSecond := int64(time.Second) / unit
	return time.Unix(tick/perSecond, tick%perSecond*unit).Add(time.Duration(epoch)).UTC()
}
