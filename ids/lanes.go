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
	// AllocShared returns a number of the key that is never issued by a call to Alloc. All callers
	// should receive the same number for several minutes. Returning a different number wastes
	// capacity but does not affect uniqueness.
	AllocShared(ctx context.Context, key string) (uint64, error)
}

// A lane is the part of a worker's sequence numbers that belongs to one process.
type lane struct {
	worker      uint32
	first, last int64
}

// sessionLanes gives, for each of the 16 worker numbers, how many processes may share it. The first
// processes to start get a worker number to themselves. The pattern repeats because a restore makes
// the lower eight unusable.
var sessionLanes = &[16]uint32{
	1, 1, 1, 1, 8, 32, 64, 128,
	1, 1, 1, 1, 8, 32, 64, 128,
}

// takeLane claims a worker number, or a part of its sequence numbers if workers can be shared.
func (l *timeline) takeLane(ctx context.Context, workers pool) (lane, error) {
	sequences := int64(1) << l.sequenceBits
	counter, ok := workers.counter.(SharingCounter)
	if !ok || l.lanes == nil {
		// Always start at counter 0, because the handling of restores assumes that the lowest
		// worker numbers are claimed first.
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

// join claims a part of one worker's sequence numbers. The pool must have one counter per worker.
// The sharing processes first claim the whole worker as a group, so that a process that cannot
// share sees it as taken.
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
