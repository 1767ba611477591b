package ids

import (
	"context"
	"errors"
	"strconv"
	"time"
)

// PartitionedCounter is a Counter whose keys lie in partitions that fail independently, such as the
// Sets of a cluster. Generators that can choose among keys then avoid a partition that does not answer.
type PartitionedCounter interface {
	Counter
	// Partition names the key's partition. It must not block.
	Partition(key string) string
}

const (
	// detourAfter is how long a reservation waits for one partition before it tries another. Giving up wastes
	// at most the values that it asked for.
	detourAfter = time.Second
	// slowDetourAfter applies to a second round, in case a partition was only slow or failing over.
	slowDetourAfter = 5 * time.Second
)

// counterError is the failure of the counter with the given key.
type counterError struct {
	key string
	err error
}

func (e *counterError) Error() string { return "counter " + e.key + ": " + e.err.Error() }
func (e *counterError) Unwrap() error { return e.err }

// reserveFunc reserves values from one counter of a pool. It returns ErrUsedUp if that has none left.
type reserveFunc func(ctx context.Context, at uint32) error

func (p pool) counters() uint32 { return p.size / p.perCounter }

func (p pool) keyAt(at uint32) string {
	if at == 0 && p.bareFirstKey {
		return p.key
	}
	return p.key + "/" + strconv.Itoa(int(p.firstCounter+at))
}

// search reserves from the first counter that has values left, beginning at start.
//
// It passes over failing counters only within the pool's lower half. A restore withholds that half, and
// assumes that the upper one is unused. So the upper half is reached only through used-up counters.
// A minute that seems to have begun is no exception, because the local clock may be ahead.
func (p pool) search(ctx context.Context, start uint32, reserve reserveFunc) error {
	if start < p.counters()/2 && p.isSpread() {
		for _, patience := range []time.Duration{detourAfter, slowDetourAfter} {
			if settled, err := p.searchLowerHalf(ctx, start, patience, reserve); settled {
				return err
			}
			start = 0 // This search or an earlier one may have passed over counters that have values left.
		}
	}
	// Here each counter gets as much time as the Counter allows.
	for i := range p.counters() {
		if err := reserve(ctx, (start+i)%p.counters()); !errors.Is(err, ErrUsedUp) {
			return err
		}
	}
	return ErrUsedUp
}

func (p pool) partition(key string) string {
	if parts, ok := p.counter.(PartitionedCounter); ok {
		return parts.Partition(key)
	}
	return ""
}

// isSpread reports whether the pool's lower half lies in several partitions.
func (p pool) isSpread() bool {
	first := p.partition(p.keyAt(0))
	for at := uint32(1); at < p.counters()/2; at++ {
		if p.partition(p.keyAt(at)) != first {
			return true
		}
	}
	return false
}

// searchLowerHalf asks no partition again that has failed. A reservation is settled if another round could
// not change its result.
func (p pool) searchLowerHalf(ctx context.Context, start uint32, patience time.Duration, reserve reserveFunc) (
	settled bool, err error,
) {
	failed := map[string]bool{}
	for at := start; at < p.counters()/2; at++ {
		if failed[p.partition(p.keyAt(at))] {
			continue
		}
		attempt, cancel := context.WithTimeout(ctx, patience)
		err := reserve(attempt, at)
		cancel()
		if errors.Is(err, ErrUsedUp) {
			continue
		}
		failure, ofCounter := errors.AsType[*counterError](err)
		_, lostMinute := errors.AsType[*lostMinuteError](err)
		if !ofCounter || lostMinute || ctx.Err() != nil {
			return true, err
		}
		failed[p.partition(failure.key)] = true
	}
	return false, nil
}
