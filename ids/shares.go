package ids

import "context"

// SharingCounter is a Counter that can give the same number to several callers. It lets processes
// share a worker number, which lifts the limit of 16 processes for session IDs.
type SharingCounter interface {
	Counter
	// AllocShared allocates one number, and returns that same number to every caller for several
	// minutes. Alloc never returns it. If callers do get different numbers, IDs are still unique.
	AllocShared(ctx context.Context, key string) (uint64, error)
}

// A share is a process's worker number and the range of sequence numbers that it may use. Processes
// that share a worker number get disjoint ranges.
type share struct {
	worker      uint32
	first, last int64
}

// sessionShares lists how many processes may share each of the 16 worker numbers. The second row
// repeats the first, because a restore from backup briefly disables workers 0 to 7.
var sessionShares = &[16]uint32{
	1, 1, 1, 1, 8, 32, 64, 128,
	1, 1, 1, 1, 8, 32, 64, 128,
}

// takeShare reserves a worker number, or a share of one, for this process.
func (l *timeline) takeShare(ctx context.Context, workers pool) (share, error) {
	sequences := int64(1) << l.sequenceBits
	counter, ok := workers.counter.(SharingCounter)
	if !ok || l.shares == nil {
		// Reserve the lowest free worker number. Recovery from a backup relies on this order: it
		// assumes that only low numbers were in use.
		worker, _, err := workers.take(ctx, new(uint32), 1)
		return share{worker, 0, sequences - 1}, err
	}
	var taken share
	err := workers.search(ctx, 0, func(ctx context.Context, worker uint32) error {
		i, err := workers.join(ctx, counter, worker, l.shares[worker])
		width := sequences / int64(l.shares[worker])
		taken = share{worker, int64(i) * width, int64(i+1)*width - 1}
		return err
	})
	return taken, err
}

// The join method reserves one share of a worker number, and returns the share's index. No process
// can then reserve that worker number exclusively. p.perCounter must be 1.
func (p pool) join(ctx context.Context, counter SharingCounter, worker, shares uint32) (i uint32, err error) {
	key := p.keyAt(worker)
	var number uint64
	if shares == 1 {
		number, err = counter.Alloc(ctx, key, 1)
	} else {
		number, err = counter.AllocShared(ctx, key)
	}
	if err == nil {
		number, err = p.aboveFloor(ctx, key, worker, number, 1)
	}
	switch {
	case err != nil:
		return 0, &counterError{key, err}
	case number != 1:
		return 0, ErrUsedUp
	case shares == 1:
		return 0, nil
	}
	p.key, p.size, p.perCounter = key+"/lanes", shares, shares
	i, _, err = p.take(ctx, new(uint32), 1)
	return i, err
}
