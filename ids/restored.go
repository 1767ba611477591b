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
	// Floor returns the number above which an allocated key started, and the times of recent
	// restores. The floor is the same for every caller, and is 0 for a key that started at 1.
	Floor(ctx context.Context, key string) (floor uint64, restores []time.Time, err error)
}

// claimLead is how long before a minute starts its IDs may be claimed: one minute of prefetching,
// plus one for clock skew.
const claimLead = 2 * time.Minute

// withheld returns how many of the pool's lowest indexes are unusable because a restore may have
// forgotten that they were claimed. Indexes are claimed in ascending order, and each restore since
// p.earliestClaim excludes the lower half of those that remain.
func (p pool) withheld(restores []time.Time) uint32 {
	usable := p.size
	for _, at := range restores {
		if !at.Before(p.earliestClaim) {
			usable /= 2
		}
	}
	return p.size - usable
}

// slotsLostUntil returns the first minute whose time slots are usable after the given restores,
// which must be in ascending order. Slots of earlier minutes may have been used before a restore,
// so their messages get IDs in the returned minute. Each further restore therefore excludes at
// least one more minute.
func slotsLostUntil(restores []time.Time) (until time.Time) {
	for _, at := range restores {
		if at.After(until) {
			until = at.Truncate(time.Minute)
		}
		until = until.Add(time.Minute)
	}
	return until
}

// lostMinuteError reports that a restore has made all time slots before e.until unusable.
type lostMinuteError struct{ until time.Time }

func (e *lostMinuteError) Error() string {
	return "a restore may have lost the claims on all times before " + e.until.UTC().Format(time.RFC3339)
}

// aboveFloor converts a number from a restored counter into the number that a counter starting at 1
// would have returned. A result above p.perCounter means that the counter is exhausted. Indexes
// that a restore made unusable are skipped by allocating them, so the conversion is the same even
// for callers that know of different restores.
func (p pool) aboveFloor(ctx context.Context, key string, at uint32, number uint64, n uint32) (uint64, error) {
	counter, ok := p.counter.(RestorableCounter)
	if !ok || number <= uint64(p.perCounter) {
		return number, nil
	}
	floor, restores, err := counter.Floor(ctx, key)
	// If the counter restarted below p.perCounter, other callers have used its numbers without
	// conversion, so this caller must do the same.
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
	// Skip the unusable indexes in small steps. If concurrent callers each skipped all of them,
	// they would exhaust the counter.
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

// skipStepsMax is the number of steps into which a counter's range is divided when unusable indexes
// are skipped after a restore.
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

// restores returns the times of recent restores, or nil if they cannot be read. It queries a
// separate probe key, because only keys created after a restore report those times.
func (p pool) restores(ctx context.Context) (times []time.Time) {
	if counter, ok := p.counter.(RestorableCounter); ok {
		key := p.key + "/probe"
		if _, err := counter.Alloc(ctx, key, 1); err == nil {
			_, times, _ = counter.Floor(ctx, key)
		}
	}
	return times
}
