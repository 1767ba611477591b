package ids

import (
	"context"
	"fmt"
	"strconv"
	"time"
)

// Counter issues each number of a key at most once, starting at 1. Package ids/counter implements
// it with a seqsvr cluster.
type Counter interface {
	// Alloc issues the numbers first … first+n−1 of a key exclusively to this call. After an
	// error the numbers may be lost, which this package tolerates.
	Alloc(ctx context.Context, key string, n uint32) (first uint64, err error)
}

// pool hands out each index of a fixed range at most once, such as the worker numbers for one
// minute. The indexes come from seqsvr counters. A counter can skip numbers after a failure, so the
// range is split over several counters to limit the waste.
type pool struct {
	counter Counter
	// key is the prefix of the counters' keys, which end in /0, /1, and so on.
	key string
	// size is the total number of indexes, a multiple of perCounter.
	size, perCounter uint32
	// earliestClaim is the earliest time at which any process may have claimed an index.
	earliestClaim time.Time
	// minute is the start of the minute whose time-slot IDs the pool holds. It is zero for other
	// IDs.
	minute time.Time
}

// take claims up to n consecutive indexes. It tries the pool's counters in turn, starting with
// counter number *at, and updates *at to the counter that it used.
func (p pool) take(ctx context.Context, at *uint32, n uint32) (first, count uint32, err error) {
	counters := p.size / p.perCounter
	for range counters {
		key := p.key + "/" + strconv.Itoa(int(*at))
		number, err := p.counter.Alloc(ctx, key, n)
		if err == nil {
			number, err = p.aboveFloor(ctx, key, *at, number, n)
		}
		if err != nil {
			return 0, 0, fmt.Errorf("counter %s: %w", key, err)
		}
		if number == 0 {
			return 0, 0, fmt.Errorf("counter %s gave the number 0: %w: counters begin with 1", key, ErrInvalid)
		}
		if number <= uint64(p.perCounter) {
			first := uint32(number) - 1
			return *at*p.perCounter + first, min(n, p.perCounter-first), nil
		}
		*at = (*at + 1) % counters
	}
	return 0, 0, ErrUsedUp
}

func counterKey(name, kind string) (string, error) {
	if name == "" || len(name) > nameBytesMax {
		return "", fmt.Errorf("the name %.80q of ids is %w: want 1 to %d bytes", name, ErrInvalid, nameBytesMax)
	}
	return "ids/" + name + "/" + kind, nil
}

// nameBytesMax limits a generator's name, so that its counter keys fit in 128 bytes.
const nameBytesMax = 64
