package ids

import (
	"context"
	"fmt"
	"strconv"
	"time"
)

// Counter gives each number of a key once, from 1 on. A cluster of this service
// does: see package ids/counter.
type Counter interface {
	// Alloc gives the numbers first … first+n−1 of a key to this call alone.
	// After an error they may be lost, which does no harm here.
	Alloc(ctx context.Context, key string, n uint32) (first uint64, err error)
}

// pool is something finite that is given out once, in shares 0 … size−1: the
// workers of a minute, or the places of a second. Share i is a number of one of its
// counters, each of which stands for `part` shares. There are several since a
// counter leaps when its machine is lost: that costs the rest of one part.
type pool struct {
	counter Counter
	// key of counter c is key/c.
	key string
	// size is a multiple of part.
	size, part uint32
	// opens is the earliest time at which any process may have claimed a share.
	opens time.Time
	// minute is the start of the message minute that a pool of time slots is for; zero in other pools.
	minute time.Time
}

// take gives up to n shares that nobody else has or will have: first …
// first+count−1. It asks the counter `at` first, and notes there which one it came to.
func (p pool) take(ctx context.Context, at *uint32, n uint32) (first, count uint32, err error) {
	counters := p.size / p.part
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
		if number <= uint64(p.part) {
			first := uint32(number) - 1
			return *at*p.part + first, min(n, p.part-first), nil
		}
		*at = (*at + 1) % counters
	}
	return 0, 0, ErrUsedUp
}

// counterKey is where the counters of one kind of ids are.
func counterKey(name, kind string) (string, error) {
	if name == "" || len(name) > nameBytesMax {
		return "", fmt.Errorf("the name %.80q of ids is %w: want 1 to %d bytes", name, ErrInvalid, nameBytesMax)
	}
	return "ids/" + name + "/" + kind, nil
}

// nameBytesMax leaves room in a key's 128 bytes for what counterKey and pool add.
const nameBytesMax = 64
