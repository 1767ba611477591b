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
	// Floor returns the value that an existing key's counter started from, which is 0 unless a
	// restore advanced it. All callers get the same value. Floor also returns the times of recent
	// restores.
	Floor(ctx context.Context, key string) (floor uint64, restores []time.Time, err error)
}

// reservationLead is how far in advance a generator may reserve IDs: one minute of prefetching, plus one
// for clock skew.
const reservationLead = 2 * time.Minute

// The withheld method returns how many of the lowest IDs or worker numbers are unsafe to hand out.
// They may have been in use before a restore from backup. Each recent restore withholds half of
// those that remain.
func (p pool) withheld(restores []time.Time) uint32 {
	usable := p.size
	for _, at := range restores {
		if !at.Before(p.earliestReservation) {
			usable /= 2
		}
	}
	return p.size - usable
}

// slotsLostUntil returns the first minute for which time-slot IDs cannot duplicate any issued
// before the restores. The times must be sorted. Each restore moves the result at least one minute
// later, because IDs may have been issued between restores.
func slotsLostUntil(restores []time.Time) (until time.Time) {
	for _, at := range restores {
		if at.After(until) {
			until = at.Truncate(time.Minute)
		}
		until = until.Add(time.Minute)
	}
	return until
}

// lostMinuteError means that IDs with earlier timestamps could be duplicates after a restore.
type lostMinuteError struct{ until time.Time }

func (e *lostMinuteError) Error() string {
	return "a restore may have lost the reservations on all times before " + e.until.UTC().Format(time.RFC3339)
}

// aboveFloor returns a number's position in its counter, counting from 1 even if a restore made the
// counter start higher. It skips positions that may have been used before the restore. A result
// above p.perCounter means that the counter is exhausted.
func (p pool) aboveFloor(ctx context.Context, key string, at uint32, number uint64, n uint32) (uint64, error) {
	counter, ok := p.counter.(RestorableCounter)
	if !ok || number <= uint64(p.perCounter) {
		return number, nil
	}
	floor, restores, err := counter.Floor(ctx, key)
	// Do not subtract a small floor. Other callers may have used their numbers unchanged, so two
	// callers could end up with the same result.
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
	// Advance the counter past the unsafe values in small steps. With one large step each,
	// concurrent callers would also skip the safe values.
	for number-floor <= skip {
		extra := uint32(skip - min(skip, number-floor-1+uint64(n)))
		if extra >= n {
			extra = min(extra-n, p.perCounter/skipStepsMax)
		}
		extra = max(n, withinLimit(counter, extra+n)) - n
		if number, err = counter.Alloc(ctx, key, extra+n); err != nil {
			return 0, fmt.Errorf("skip the shares withheld after a restore: %w", err)
		}
		number += uint64(extra)
	}
	return number - floor, nil
}

// skipStepsMax limits the step size when a counter is advanced past values that a restore made
// unsafe.
const skipStepsMax = 256

func (p pool) workersUsedUp(ctx context.Context) error {
	restores := p.restores(ctx)
	withheld := p.withheld(restores)
	if withheld == 0 {
		return fmt.Errorf("all %d are %w: have fewer processes start in a minute, or share a generator", p.size, ErrUsedUp)
	}
	until := slices.MaxFunc(restores, time.Time.Compare).Add(reservationLead + time.Minute)
	return fmt.Errorf("all %d are %w, including %d withheld because the cluster was just restored or reopened: retry; all are available again by %s",
		p.size, ErrUsedUp, withheld, until.UTC().Format(time.RFC3339))
}

// The restores method returns the times of recent restores from backup, or nil on an error. Only
// keys created after a restore report it, so the method allocates from a probe key.
func (p pool) restores(ctx context.Context) (times []time.Time) {
	if counter, ok := p.counter.(RestorableCounter); ok {
		key := p.key + "/probe"
		if _, err := counter.Alloc(ctx, key, 1); err == nil {
			_, times, _ = counter.Floor(ctx, key)
		}
	}
	return times
}
