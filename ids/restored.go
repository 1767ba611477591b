package ids

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// RestorableCounter is a Counter that may have been restored from a backup. Its
// unused keys then start above a floor instead of at 1.
type RestorableCounter interface {
	Counter
	// Floor returns the number above which an allocated key started, and the times of recent
	// restores. The floor is the same for every caller, and is 0 for a key that started at 1.
	Floor(ctx context.Context, key string) (floor uint64, restores []time.Time, err error)
}

// claimLead bounds how long before a minute's start its shares are claimed: one
// minute, plus one for differences between clocks.
const claimLead = 2 * time.Minute

// withheld returns the number of low shares that are unusable because a restore may have lost their
// claims. Claims fill a pool from the bottom, so each restore since p.earliestClaim withholds the
// lower half of the remaining shares.
func (p pool) withheld(restores []time.Time) uint32 {
	usable := p.size
	for _, at := range restores {
		if !at.Before(p.earliestClaim) {
			usable /= 2
		}
	}
	return p.size - usable
}

// slotsLostUntil returns the first message minute that is usable after the restores, which are in
// ascending order. Any slot of an earlier minute may belong to a lost claim. IDs for those minutes
// overflow into the returned minute, so the next restore also makes that minute unusable, however
// soon it follows.
func slotsLostUntil(restores []time.Time) (until time.Time) {
	for _, at := range restores {
		if at.After(until) {
			until = at.Truncate(time.Minute)
		}
		until = until.Add(time.Minute)
	}
	return until
}

// lostMinuteError reports that a restore has made all minutes before until unusable.
type lostMinuteError struct{ until time.Time }

func (e *lostMinuteError) Error() string {
	return "a restore may have lost the claims on all times before " + e.until.UTC().Format(time.RFC3339)
}

// aboveFloor converts the first of n numbers from counter at into the number that a counter
// starting at 1 would have returned. A result above p.perCounter means that the counter is
// exhausted. Withheld shares are consumed, not renumbered, so callers need not agree on the
// restores.
func (p pool) aboveFloor(ctx context.Context, key string, at uint32, number uint64, n uint32) (uint64, error) {
	counter, ok := p.counter.(RestorableCounter)
	if !ok || number <= uint64(p.perCounter) {
		return number, nil
	}
	floor, restores, err := counter.Floor(ctx, key)
	// If the floor is below p.perCounter, other callers have already used the numbers unconverted.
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
	// Skip in small steps, because concurrent callers that each skipped the full amount would
	// exhaust the counter.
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

// skipStepsMax bounds the calls that skip one counter's withheld shares.
const skipStepsMax = 256

// workersUsedUp returns the error for an exhausted pool of worker numbers.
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

// restores returns the times of recent restores, or nil if they cannot be read. It allocates from a
// separate probe key, because counters that were in the backup have no floor.
func (p pool) restores(ctx context.Context) (times []time.Time) {
	if counter, ok := p.counter.(RestorableCounter); ok {
		key := p.key + "/probe"
		if _, err := counter.Alloc(ctx, key, 1); err == nil {
			_, times, _ = counter.Floor(ctx, key)
		}
	}
	return times
}
