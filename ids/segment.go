package ids

import (
	"context"
	"fmt"
	"math"
	"sync/atomic"
	"time"
)

// Segments generates IDs from one counter and fetches them a range at a time, like Leaf's segment
// mode. IDs ascend within a process. Ranges of different processes interleave, and a process's
// unused IDs are skipped when it exits. When half of a range is used, the next range is prefetched,
// sized to last about ten seconds at the current rate.
type Segments struct {
	key          string
	counter      Counter
	current      atomic.Pointer[segment]
	reservations *reservations
	// floor is the largest value passed to StartAbove.
	floor atomic.Int64
}

type segment struct {
	first, size int64
	// When this range was fetched, and how many IDs of the previous range were still unused. Both
	// are used to estimate the request rate.
	since time.Time
	left  int64
	// taken counts the IDs requested from this range, and may exceed the range's size.
	taken atomic.Int64
	next  atomic.Pointer[segment]
}

const (
	segmentSizeMin = 10
	// segmentSizeMax is well below the maximum count of one allocation request.
	segmentSizeMax = 100_000
	// segmentDuration is how long a range of IDs should last at the current request rate.
	segmentDuration = 10 * time.Second
)

// NewSegments returns a segment ID generator for the given name.
func NewSegments(c Counter, name string) (*Segments, error) {
	key, err := SegmentKey(name)
	if err != nil {
		return nil, err
	}
	g := &Segments{key: key, counter: c, reservations: newReservations()}
	g.current.Store(&segment{})
	return g, nil
}

// SegmentKey returns the key of the counter that the named segment ID generator uses.
func SegmentKey(name string) (string, error) { return counterKey(name, "segment") }

// AdvancingCounter is a Counter that can be advanced, which Segments.StartAbove requires.
type AdvancingCounter interface {
	Counter
	// Advance makes every later number of the key exceed the given value. It never lowers a
	// counter.
	Advance(ctx context.Context, key string, to uint64) error
}

// LimitedCounter is a Counter that limits the size of an allocation.
type LimitedCounter interface {
	Counter
	// CountMax returns the most numbers that one allocation may issue, or 0 for no limit.
	CountMax() int64
}

// SegmentFloorMax is the largest value that StartAbove accepts, so that a mistake cannot exhaust
// the counter.
const SegmentFloorMax = 1 << 62

// StartAbove makes all later IDs exceed the given value, such as the largest ID of existing rows.
// It affects this generator and new ones with the same name. Other running generators finish their
// current ranges unless they also call StartAbove. It is safe to call at every start.
func (g *Segments) StartAbove(ctx context.Context, floor int64) error {
	counter, ok := g.counter.(AdvancingCounter)
	switch {
	case floor < 0 || floor > SegmentFloorMax:
		return fmt.Errorf("%w floor %d for segment IDs: want 0 to 2^62", ErrInvalid, floor)
	case floor <= g.floor.Load():
		return nil
	case !ok:
		return fmt.Errorf("%w counter: %T is not an AdvancingCounter", ErrInvalid, g.counter)
	}
	if err := counter.Advance(ctx, g.key, uint64(floor)); err != nil {
		return fmt.Errorf("counter %s: %w", g.key, err)
	}
	for {
		if old := g.floor.Load(); old >= floor || g.floor.CompareAndSwap(old, floor) {
			return nil
		}
	}
}

// Next returns a new ID, starting at 1. It blocks only if the current range runs out before the
// next one has arrived.
func (g *Segments) Next(ctx context.Context) (int64, error) {
	if err := checkCounter(g.counter); err != nil {
		return 0, err
	}
	for {
		s := g.current.Load()
		i := s.taken.Add(1)
		if i == s.size/2 {
			g.reservations.begin(s.first, g.fetch(s))
		}
		if i <= s.size {
			if id := s.first + i - 1; id > g.floor.Load() {
				return id, nil
			}
			continue
		}
		if s.next.Load() == nil {
			if err := g.reservations.await(ctx, s.first, g.fetch(s)); err != nil {
				return 0, fmt.Errorf("no segment id: %w", err)
			}
		}
		g.current.CompareAndSwap(s, s.next.Load())
	}
}

func (g *Segments) fetch(s *segment) func(context.Context) error {
	return func(ctx context.Context) error {
		if s.next.Load() != nil {
			return nil
		}
		size := int64(withinLimit(g.counter, uint32(s.nextSize(time.Now()))))
		first, err := g.counter.Alloc(ctx, g.key, uint32(size))
		if err != nil {
			return fmt.Errorf("counter %s: %w", g.key, err)
		}
		if first == 0 || first > math.MaxInt64-uint64(size) {
			return fmt.Errorf("counter %s gave %d numbers from %d: %w: ids go from 1 to 2^63−1", g.key, size, first, ErrInvalid)
		}
		s.next.Store(&segment{first: int64(first), size: size, since: time.Now(), left: max(0, s.size-s.taken.Load())})
		return nil
	}
}

func (s *segment) nextSize(now time.Time) int64 {
	if s.size == 0 {
		return segmentSizeMin
	}
	elapsed := max(now.Sub(s.since), 1)
	wanted := float64(s.left+min(s.taken.Load(), s.size)) * float64(segmentDuration) / float64(elapsed)
	size := min(max(wanted, float64(s.size)/4), float64(s.size)*4)
	return int64(min(max(size, segmentSizeMin), segmentSizeMax))
}

// Close stops the generator's background requests.
func (g *Segments) Close() { g.reservations.close() }
