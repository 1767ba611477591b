package ids

import (
	"context"
	"fmt"
	"time"
)

// RestorableCounter is a Counter that may have been restored from a backup. Its
// unused keys then start above a floor instead of at 1.
type RestorableCounter interface {
	Counter
	// Floor returns the number above which an allocated key started, which is the same for
	// every caller, and the times of recent restores. It is 0 for a key that started at 1.
	Floor(ctx context.Context, key string) (floor uint64, restores []time.Time, err error)
}

// claimLead bounds how long before a minute's start its shares are claimed: one
// minute, plus one for differences between clocks.
const claimLead = 2 * time.Minute

// withheld is how many of the lowest shares may belong to claims that a restore lost.
// Claims fill a pool from the bottom, so each restore since the pool could first be
// claimed gives up the lower half of what remained.
func (p pool) withheld(restores []time.Time) uint32 {
	usable := p.size
	for _, at := range restores {
		if !at.Before(p.opens) {
			usable /= 2
		}
	}
	return p.size - usable
}

// aboveFloor converts the first of n numbers from counter `at` into what a counter
// that started at 1 would have returned. A result above p.part means that it is used up.
// Withheld shares are consumed, not renumbered, so callers need not agree on the restores.
func (p pool) aboveFloor(ctx context.Context, key string, at uint32, number uint64, n uint32) (uint64, error) {
	counter, ok := p.counter.(RestorableCounter)
	if !ok || number <= uint64(p.part) {
		return number, nil
	}
	floor, restores, err := counter.Floor(ctx, key)
	// Below a floor of p.part, other callers have used the numbers unconverted.
	if err != nil || floor < uint64(p.part) || floor >= number {
		return number, err
	}
	skip := uint64(max(p.withheld(restores), at*p.part) - at*p.part)
	if skip >= uint64(p.part) {
		return number, nil
	}
	if number-floor > skip {
		return number - floor, nil
	}
	rest := skip - min(skip, number-floor-1+uint64(n))
	if number, err = counter.Alloc(ctx, key, uint32(rest)+n); err != nil {
		return 0, fmt.Errorf("skip the shares withheld after a restore: %w", err)
	}
	return number - floor + rest, nil
}
