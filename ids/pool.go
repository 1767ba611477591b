package ids

import (
	"context"
	"fmt"
	"time"
)

// Counter issues each number of a key at most once, starting at 1. Package ids/counter implements
// it with a seqsvr cluster.
type Counter interface {
	// Alloc issues the numbers first … first+n−1 of a key exclusively to this call. After an
	// error the numbers may be lost, which this package tolerates.
	Alloc(ctx context.Context, key string, n uint32) (first uint64, err error)
}

// CheckedCounter is a Counter that can tell when its reservations no longer keep other processes from the same IDs,
// as when those processes use another cluster.
type CheckedCounter interface {
	Counter
	// Err returns why generators must not use their reservations, or nil. It is called for each ID, so it must be fast.
	Err() error
}

func checkCounter(c Counter) error {
	if checked, ok := c.(CheckedCounter); ok {
		return checked.Err()
	}
	return nil
}

// pool hands out each index of a fixed range at most once, such as the worker numbers for one
// minute. The indexes come from seqsvr counters. A counter can skip numbers after a failure, so the
// range is split over several counters to limit the waste.
type pool struct {
	counter Counter
	// key is the prefix of the counters' keys, which end in /0, /1, and so on.
	key string
	// bareFirstKey is set if the first counter's key has no such ending.
	bareFirstKey bool
	// The number of values in the pool, and in each of its counters. The second must divide the
	// first.
	size, perCounter uint32
	// firstCounter is the number of counters below the pool, whose values belong to other clusters.
	firstCounter uint32
	// No process can have reserved values from this pool before this time.
	earliestReservation time.Time
	// For a pool of time-slot IDs, the start of the minute that it covers. Otherwise zero.
	minute time.Time
}

// The take method reserves up to n consecutive values from the first counter that has any left. The
// search starts at counter *at, and stores its final position there.
func (p pool) take(ctx context.Context, at *uint32, n uint32) (first, count uint32, err error) {
	n = withinLimit(p.counter, n)
	err = p.search(ctx, *at, func(ctx context.Context, i uint32) error {
		key := p.keyAt(i)
		number, err := p.counter.Alloc(ctx, key, n)
		if err == nil {
			number, err = p.aboveFloor(ctx, key, i, number, n)
		}
		switch {
		case err != nil:
			return &counterError{key, err}
		case number == 0:
			return fmt.Errorf("counter %s gave the number 0: %w: counters begin with 1", key, ErrInvalid)
		case number > uint64(p.perCounter):
			return ErrUsedUp
		}
		offset := uint32(number) - 1
		first, count = (p.firstCounter+i)*p.perCounter+offset, min(n, p.perCounter-offset)
		*at = i
		return nil
	})
	return first, count, err
}

// withinLimit returns n, or the size of the counter's largest allocation if that is smaller.
func withinLimit(c Counter, n uint32) uint32 {
	if limited, ok := c.(LimitedCounter); ok {
		if most := limited.CountMax(); most > 0 && most < int64(n) {
			return uint32(most)
		}
	}
	return n
}

func counterKey(name, kind string) (string, error) {
	if name == "" || len(name) > nameBytesMax {
		return "", fmt.Errorf("the name %.80q of ids is %w: want 1 to %d bytes", name, ErrInvalid, nameBytesMax)
	}
	return "ids/" + name + "/" + kind, nil
}

// nameBytesMax limits a generator's name, so that its counter keys fit in 128 bytes.
const nameBytesMax = 64
