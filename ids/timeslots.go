package ids

import (
	"context"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"
)

// TimeSlots generates message IDs that sort by the message's own timestamp, even if the message is
// processed late. Each node has 5000 IDs per second, and further IDs overflow into the following
// seconds.
type TimeSlots struct {
	node   int64
	places pool
	// g.slots and g.minutes are ring buffers with one entry per second and per minute. An entry is
	// never replaced by an older one.
	slots        *[reachSeconds]atomic.Uint64
	minutes      *[reachSeconds / secondsPerMinute]atomic.Pointer[slotMinute]
	reservations *reservations
	lost         atomic.Pointer[lostMinuteError]
}

// A slot packs the state of one second into 64 bits: the day (24 bits), how many seconds to skip
// ahead when this second has no IDs left (20 bits), and the number of IDs issued (20 bits).
type slot uint64

func newSlot(day int64) slot        { return slot(day << 40) }
func (s slot) day() int64           { return int64(s >> 40) }
func (s slot) jump() int64          { return int64(s >> 20 & 0xFFFFF) }
func (s slot) taken() uint32        { return uint32(s & 0xFFFFF) }
func (s slot) jumping(j int64) slot { return s&^(0xFFFFF<<20) | slot(j<<20) }

const (
	// AnyNode lets the cluster assign a node number round-robin.
	AnyNode = -1
	// MessageAgeMax is the maximum age at which a message is guaranteed to be accepted.
	MessageAgeMax = 8 * 24 * time.Hour
	// MessageAheadMax is how far ahead of the clock a message's time may be.
	MessageAheadMax = 12 * time.Hour
	// OverflowMax limits how far an ID's timestamp may be after the message's time. A message gets
	// a later timestamp when all IDs for its own second are taken.
	OverflowMax = 24 * time.Hour
	// reachDays is how many days the ring buffers cover. It must exceed MessageAgeMax +
	// MessageAheadMax + OverflowMax, so that entries in use are never overwritten.
	reachDays    = 10
	reachSeconds = reachDays * secondsPerDay
	// reserveAhead is how many seconds into a minute the generator starts prefetching IDs for the
	// next minute.
	reserveAhead = 30
)

// NewTimeSlots returns a time-slot ID generator for a node number from 0 to 9, or AnyNode.
// Processes that use the same node number share its 5000 IDs per second.
func NewTimeSlots(ctx context.Context, c Counter, name string, node int) (*TimeSlots, error) {
	key, err := counterKey(name, "timeslot")
	if err != nil {
		return nil, err
	}
	switch {
	case node == AnyNode:
		turn, err := takeTurn(ctx, c, key+"/nodes")
		if err != nil {
			return nil, fmt.Errorf("no node number for time-slot ids: %w", err)
		}
		node = int(turn % nodes)
	case node < 0 || node >= nodes:
		return nil, fmt.Errorf("%w node number %d: want 0 to %d, or AnyNode", ErrInvalid, node, nodes-1)
	}
	return &TimeSlots{
		node:         int64(node),
		places:       pool{counter: c, key: key + "/" + strconv.Itoa(node), size: slotsPerSecond, perCounter: slotsPerSecond / 5},
		slots:        new([reachSeconds]atomic.Uint64),
		minutes:      new([reachSeconds / secondsPerMinute]atomic.Pointer[slotMinute]),
		reservations: newReservations(),
	}, nil
}

// turnCounters is large enough that some of the counters lie in a partition that answers.
const turnCounters = 32

// takeTurn returns the next number of a key, or of a stand-in if the key's partition fails. Turns only spread
// the processes over the node numbers, so two processes may get the same one.
func takeTurn(ctx context.Context, c Counter, key string) (turn uint64, err error) {
	turns := pool{counter: c, key: key, bareFirstKey: true, size: turnCounters, perCounter: 1}
	err = turns.search(ctx, 0, func(ctx context.Context, at uint32) (err error) {
		if turn, err = c.Alloc(ctx, turns.keyAt(at), 1); err != nil {
			return &counterError{turns.keyAt(at), err}
		}
		return nil
	})
	return turn, err
}

// Node returns the generator's node number.
func (g *TimeSlots) Node() int { return int(g.node) }

// Next returns a new ID for a message with the given time. It returns ErrOutOfReach if that time is
// too far in the past or future, and ErrUsedUp if all IDs for the following OverflowMax are taken.
// After a restore from backup, new IDs have timestamps later than the restore.
func (g *TimeSlots) Next(ctx context.Context, message time.Time) (int64, error) {
	if err := checkCounter(g.places.counter); err != nil {
		return 0, err
	}
	own := message.Unix() + slotZone
	second, hops := own, 0
	for second-own <= int64(OverflowMax/time.Second) {
		place := g.slot(second)
		s := slot(place.Load())
		m := g.minute(second / secondsPerMinute).Load()
		if s.day() != second/secondsPerDay || g.lacks(m, second/secondsPerMinute) || m.number > second/secondsPerMinute {
			if err := g.open(ctx, own, second); err != nil {
				return 0, err
			}
			continue
		}
		if jump := s.jump(); jump > 0 {
			second += jump
			hops++
			continue
		}
		taken := s.taken()
		switch {
		case taken < m.places:
			if !place.CompareAndSwap(uint64(s), uint64(s+1)) {
				continue
			}
			if taken >= m.places/2 && !m.full && !m.renewed.Load() && m.renewed.CompareAndSwap(false, true) {
				g.reservations.begin(m.number, g.reserve(m.number, m.places, m.places))
			}
			if hops > 1 {
				g.shorten(own, second)
			}
			return timeSlotID(second, g.node, m.place(taken)), nil
		case m.full:
			if lost := g.lost.Load(); lost != nil && second < lost.until.Unix()+slotZone {
				if second = lost.until.Unix() + slotZone; second-own > int64(OverflowMax/time.Second) {
					return 0, noSlot(own, fmt.Errorf("%w: %w: use a later time, or another kind of ID", ErrUsedUp, lost))
				}
				continue
			}
			place.CompareAndSwap(uint64(s), uint64(s.jumping(1)))
		default:
			if err := g.reservations.await(ctx, m.number, g.reserve(m.number, m.places, m.places)); err != nil {
				return 0, noSlot(second, err)
			}
		}
	}
	return 0, noSlot(own, fmt.Errorf("%w: it and the %v after it are full: generate fewer IDs per timestamp, or use more nodes", ErrUsedUp, OverflowMax))
}

func (g *TimeSlots) slot(second int64) *atomic.Uint64 { return &g.slots[uint64(second)%reachSeconds] }

// shorten links an exhausted second directly to a later second that has free IDs, so that later
// calls skip the seconds in between.
func (g *TimeSlots) shorten(own, second int64) {
	place := g.slot(own)
	s := slot(place.Load())
	if s.day() == own/secondsPerDay && s.jump() > 0 {
		place.CompareAndSwap(uint64(s), uint64(s.jumping(second-own)))
	}
}

// open prepares the generator to issue IDs for the given second. It fails if the message's time is
// outside the accepted range.
func (g *TimeSlots) open(ctx context.Context, own, second int64) error {
	now := time.Now().Unix() + slotZone
	if own < now-int64(MessageAgeMax/time.Second) || own > now+int64(MessageAheadMax/time.Second) {
		return noSlot(own, fmt.Errorf("%w: want a time from %v ago to %v ahead of the clock: check the message's time, or give it another kind of id",
			ErrOutOfReach, MessageAgeMax, MessageAheadMax))
	}
	minute := second / secondsPerMinute
	if err := g.openMinute(ctx, minute); err != nil {
		return noSlot(second, err)
	}
	// Prefetch the next minute, so that callers do not block when it begins.
	if now/secondsPerMinute == minute && second%secondsPerMinute >= reserveAhead {
		m, next := g.minute(minute).Load(), g.minute(minute+1).Load()
		if next == nil || next.number <= minute {
			g.reservations.begin(minute+1, g.reserve(minute+1, 0, m.places/2))
		}
	}
	place := g.slot(second)
	for day := second / secondsPerDay; ; {
		s := slot(place.Load())
		if s.day() > day {
			return noSlot(second, errSlotsReused)
		}
		if s.day() == day || place.CompareAndSwap(uint64(s), uint64(newSlot(day))) {
			return nil
		}
	}
}

// errSlotsReused can occur after the system clock is set back by several days.
var errSlotsReused = fmt.Errorf("%w: its slots were reused for a later time while the clock was ahead: correct the clock and restart the process", ErrOutOfReach)

func noSlot(second int64, err error) error {
	return fmt.Errorf("no time-slot id for the second %s: %w", time.Unix(second-slotZone, 0).UTC().Format(time.RFC3339), err)
}

// Close stops the generator's background requests.
func (g *TimeSlots) Close() { g.reservations.close() }
