package ids

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// RestorableCounter is a Counter that may have been restored from a backup. After a restore, new
// keys start above a value called the floor, instead of at 1.
type RestorableCounter interface {
	Counter
	// Floor returns the value at which an existing key's counter started, and the times of recent
	// restores. The floor is the same for every caller, and is 0 if the key's first number was 1.
	Floor(ctx context.Context, key string) (floor uint64, restores []time.Time, err error)
}

// claimLead is how far in advance a generator may reserve IDs: one minute of prefetching, plus one
// for clock skew.
const claimLead = 2 * time.Minute

// withheld returns how many of the pool's lowest indexes must not be used, because a restore from
// backup may have lost the record that they were claimed. Each recent restore halves the usable
// range.
func (p pool) withheld(restores []time.Time) uint32 {
	usable := p.size
	for _, at := range restores {
		if !at.Before(p.earliestClaim) {
			usable /= 2
		}
	}
	return p.size - usable
}

// slotsLostUntil returns the first minute whose time-slot IDs are safe to issue after the given
// restores, which must be sorted. Each restore adds at least a minute, because IDs of the
// previously safe minute may have been issued in the meantime.
func slotsLostUntil(restores []time.Time) (until time.Time) {
	for _, at := range restores {
		if at.After(until) {
			until = at.Truncate(time.Minute)
		}
		until = until.Add(time.Minute)
	}
	return until
}

// lostMinuteError reports that a restore has made all time-slot IDs before a given time unusable.
type lostMinuteError struct{ until time.Time }

func (e *lostMinuteError) Error() string {
	return "a restore may have lost the claims on all times before " + e.until.UTC().Format(time.RFC3339)
}

// aboveFloor converts a counter's number to a 1-based index. After a restore from backup, counters
// do not start at 0, so it subtracts the starting value. It also skips indexes that may have been
// used before the restore. A result above p.perCounter means that none are left.
func (p pool) aboveFloor(ctx context.Context, key string, at uint32, number uint64, n uint32) (uint64, error) {
	counter, ok := p.counter.(RestorableCounter)
	if !ok || number <= uint64(p.perCounter) {
		return number, nil
	}
	floor, restores, err := counter.Floor(ctx, key)
	// If floor is below p.perCounter, callers that got a low number used it unchanged (see the
	// early return above). Subtracting floor here could then give two callers the same index.
	if err != nil || floor < uint64(p.perCounter) || floor >= number {
		return number, err
	}
	if until := slotsLostUntil(restores); !p.minute.IsZero() && p.minute.Before(until) {
		return 0, &lostMinuteError{until}
	}
	skip := uint64(max(p.withheld(restores), at*p.perCounter) - at*p.perCounter)
	if skip >= uint64(p.perCounter) {
		return number, nil
	}
	// Skip the unusable indexes a few at a time. If several concurrent callers each skipped the
	// whole range, they would also use up the valid indexes.
	for number-floor <= skip {
		extra := uint32(skip - min(skip, number-floor-1+uint64(n)))
		if extra >= n {
			extra = min(extra-n, p.perCounter/skipStepsMax)
		}
		if number, err = counter.Alloc(ctx, key, extra+n); err != nil {
			return 0, fmt.Errorf("skip the shares withheld after a restore: %w", err)
		}
		number += uint64(extra)
	}
	return number - floor, nil
}

// After a restore, one request skips at most 1/skipStepsMax of a counter's indexes.
const skipStepsMax = 256

func (p pool) workersUsedUp(ctx context.Context) error {
	restores := p.restores(ctx)
	withheld := p.withheld(restores)
	if withheld == 0 {
		return fmt.Errorf("all %d are %w: have fewer processes start in a minute, or share a generator", p.size, ErrUsedUp)
	}
	until := slices.MaxFunc(restores, time.Time.Compare).Add(claimLead + time.Minute)
	return fmt.Errorf("all %d are %w, including %d withheld because the cluster was just restored or reopened: retry; all are available again by %s",
		p.size, ErrUsedUp, withheld, until.UTC().Format(time.RFC3339))
}

// restores returns the times of the cluster's recent restores from backup, or nil on an error. It
// queries a new key, because Floor reports restores only for keys created after one.
func (p pool) restores(ctx context.Context) (times []time.Time) {
	if counter, ok := p.counter.(RestorableCounter); ok {
		key := p.key + "/probe"
		if _, err := counter.Alloc(ctx, key, 1); err == nil {
			_, times, _ = counter.Floor(ctx, key)
		}
	}
	return times
}
