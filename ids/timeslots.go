package ids

import (
	"context"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"
)

// TimeSlots makes message ids in the order of the messages' own times, also for messages
// that are handled late. Each second has 5000 ids a node; what does not fit goes to
// the seconds after it.
type TimeSlots struct {
	node int64
	// places: those of the seconds of a minute. The minute's number is still to be added to its key.
	places pool
	// slots has the state of each second, and minutes what is ours of each minute. Places
	// are used again after reachDays, and only for later times.
	slots   *[reachSeconds]atomic.Uint64
	minutes *[reachSeconds / secondsMinute]atomic.Pointer[slotMinute]
	claims  *claims
	// lost is set once a claim has found that the cluster was restored.
	lost atomic.Pointer[lostMinuteError]
}

// A slot is a second's state in 64 bits: its day (24 bits), the jump to a later second
// with room once it is full (20 bits), and how many of its ids were taken (20 bits).
type slot uint64

func newSlot(day int64) slot        { return slot(day << 40) }
func (s slot) day() int64           { return int64(s >> 40) }
func (s slot) jump() int64          { return int64(s >> 20 & 0xFFFFF) }
func (s slot) taken() uint32        { return uint32(s & 0xFFFFF) }
func (s slot) jumping(j int64) slot { return s&^(0xFFFFF<<20) | slot(j<<20) }

const (
	// AnyNode has the cluster deal a node number, in turn.
	AnyNode = -1
	// MessageAgeMax is the age up to which messages surely get ids.
	MessageAgeMax = 8 * 24 * time.Hour
	// MessageAheadMax is how far ahead of the clock a message's time may be.
	MessageAheadMax = 12 * time.Hour
	// OverflowMax is how many seconds after its message's an id may be.
	OverflowMax = 24 * time.Hour
	// reachDays is more than these three together, so that what is in reach never shares a slot.
	reachDays    = 10
	reachSeconds = reachDays * secondsADay
	// claimAhead is the second of a minute from which on the next minute is claimed.
	claimAhead = 30
)

// NewTimeSlots makes a generator for a node number from 0 to 9, or AnyNode. Several
// processes may have the same one: they share its 5000 ids a second.
func NewTimeSlots(ctx context.Context, c Counter, name string, node int) (*TimeSlots, error) {
	key, err := counterKey(name, "timeslot")
	if err != nil {
		return nil, err
	}
	switch {
	case node == AnyNode:
		turn, err := c.Alloc(ctx, key+"/nodes", 1)
		if err != nil {
			return nil, fmt.Errorf("no node number for time-slot ids: counter %s/nodes: %w", key, err)
		}
		node = int(turn % nodes)
	case node < 0 || node >= nodes:
		return nil, fmt.Errorf("%w node number %d: want 0 to %d, or AnyNode", ErrInvalid, node, nodes-1)
	}
	return &TimeSlots{
		node:    int64(node),
		places:  pool{counter: c, key: key + "/" + strconv.Itoa(node), size: slotsASecond, part: slotsASecond / 5},
		slots:   new([reachSeconds]atomic.Uint64),
		minutes: new([reachSeconds / secondsMinute]atomic.Pointer[slotMinute]),
		claims:  newClaims(),
	}, nil
}

// Node is the generator's node number.
func (g *TimeSlots) Node() int { return int(g.node) }

// Next makes an id for a message of the given time. The error is ErrOutOfReach for
// messages that are too old, and ErrUsedUp if all seconds up to OverflowMax later are full.
// After a restore of the cluster, the seconds up to the end of that minute count as full.
func (g *TimeSlots) Next(ctx context.Context, message time.Time) (int64, error) {
	own := message.Unix() + slotZone
	second, hops := own, 0
	for second-own <= int64(OverflowMax/time.Second) {
		place := g.slot(second)
		s := slot(place.Load())
		m := g.minute(second / secondsMinute).Load()
		if s.day() != second/secondsADay || m == nil || m.number != second/secondsMinute {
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
				g.claims.begin(m.number, g.claim(m.number, m.places, m.places))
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
			if err := g.claims.await(ctx, m.number, g.claim(m.number, m.places, m.places)); err != nil {
				return 0, noSlot(second, err)
			}
		}
	}
	return 0, noSlot(own, fmt.Errorf("%w: it and the %v after it are full: generate fewer IDs per timestamp, or use more nodes", ErrUsedUp, OverflowMax))
}

func (g *TimeSlots) slot(second int64) *atomic.Uint64 { return &g.slots[uint64(second)%reachSeconds] }

// shorten has a full second point to where there is room now, over all between them.
func (g *TimeSlots) shorten(own, second int64) {
	place := g.slot(own)
	s := slot(place.Load())
	if s.day() == own/secondsADay && s.jump() > 0 {
		place.CompareAndSwap(uint64(s), uint64(s.jumping(second-own)))
	}
}

// open makes the slot of a second ready, if its time is in reach.
func (g *TimeSlots) open(ctx context.Context, own, second int64) error {
	now := time.Now().Unix() + slotZone
	if own < now-int64(MessageAgeMax/time.Second) || own > now+int64(MessageAheadMax/time.Second) {
		return noSlot(own, fmt.Errorf("%w: want a time from %v ago to %v ahead of the clock: check the message's time, or give it another kind of id",
			ErrOutOfReach, MessageAgeMax, MessageAheadMax))
	}
	minute := second / secondsMinute
	if err := g.openMinute(ctx, minute); err != nil {
		return noSlot(second, err)
	}
	// The present minute's callers are not to wait when the next one begins.
	if now/secondsMinute == minute && second%secondsMinute >= claimAhead {
		m, next := g.minute(minute).Load(), g.minute(minute+1).Load()
		if next == nil || next.number <= minute {
			g.claims.begin(minute+1, g.claim(minute+1, 0, m.places/2))
		}
	}
	place := g.slot(second)
	for day := second / secondsADay; ; {
		s := slot(place.Load())
		if s.day() > day {
			return noSlot(second, errSlotsReused)
		}
		if s.day() == day || place.CompareAndSwap(uint64(s), uint64(newSlot(day))) {
			return nil
		}
	}
}

// errSlotsReused: the clock was set back by days, and the slots are those of later days now.
var errSlotsReused = fmt.Errorf("%w: its slots went to a later time while the clock was ahead: correct the clock and restart the process", ErrOutOfReach)

func noSlot(second int64, err error) error {
	return fmt.Errorf("no time-slot id for the second %s: %w", time.Unix(second-slotZone, 0).UTC().Format(time.RFC3339), err)
}

// Close ends what the generator does in the background.
func (g *TimeSlots) Close() { g.claims.close() }
