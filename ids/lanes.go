package ids

import (
	"context"
	"errors"
	"fmt"
	"strconv"
)

// SharingCounter is a Counter that can give one number to a group of callers. With it,
// more than 16 processes can generate session IDs of one name.
type SharingCounter interface {
	Counter
	// AllocShared returns a number of the key that Alloc never returns. All callers should receive
	// the same number for several minutes. Returning a different number wastes capacity but does
	// not affect uniqueness.
	AllocShared(ctx context.Context, key string) (uint64, error)
}

// A lane is the part of a worker's sequence numbers that belongs to one process.
type lane struct {
	worker      uint32
	first, last int64
}

// sessionLanes is the number of processes that share each session ID worker. The first processes
// get whole workers. The two halves are identical, because a restore withholds the lower half.
var sessionLanes = &[16]uint32{
	1, 1, 1, 1, 8, 32, 64, 128,
	1, 1, 1, 1, 8, 32, 64, 128,
}

// takeLane claims a whole worker or, if the timeline and the counter allow it, part of one.
func (l *timeline) takeLane(ctx context.Context, workers pool) (lane, error) {
	sequences := int64(1) << l.sequenceBits
	counter, ok := workers.counter.(SharingCounter)
	if !ok || l.lanes == nil {
		// Every minute's claims start at the first counter, which pool.withheld relies on.
		worker, _, err := workers.take(ctx, new(uint32), 1)
		return lane{worker, 0, sequences - 1}, err
	}
	for worker, lanes := range l.lanes {
		i, err := workers.join(ctx, counter, uint32(worker), lanes)
		if !errors.Is(err, ErrUsedUp) {
			width := sequences / int64(lanes)
			return lane{uint32(worker), int64(i) * width, int64(i+1)*width - 1}, err
		}
	}
	return lane{}, ErrUsedUp
}

// join claims one of a worker's lanes, in a pool with one counter per worker. The processes that
// share a worker claim its counter as a group, so a process without lane support sees the worker as
// taken.
func (p pool) join(ctx context.Context, counter SharingCounter, worker, lanes uint32) (i uint32, err error) {
	key := p.key + "/" + strconv.Itoa(int(worker))
	var number uint64
	if lanes == 1 {
		number, err = counter.Alloc(ctx, key, 1)
	} else {
		number, err = counter.AllocShared(ctx, key)
	}
	if err == nil {
		number, err = p.aboveFloor(ctx, key, worker, number, 1)
	}
	switch {
	case err != nil:
		return 0, fmt.Errorf("counter %s: %w", key, err)
	case number != 1:
		return 0, ErrUsedUp
	case lanes == 1:
		return 0, nil
	}
	p.key, p.size, p.perCounter = key+"/lanes", lanes, lanes
	i, _, err = p.take(ctx, new(uint32), 1)
	return i, err
}
