package msglog

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"math/rand/v2"
	"slices"
	"time"
)

// This file voids the absent numbers of many conversations together.
//
// One transaction voids them all, unless a hung writer has inserted one of them. No query can tell which,
// and each attempt costs a lock timeout, so the search is bounded. It uses that the holes of one writer
// become overdue together: it tries each such cohort in growing pieces, and leaves it after two holes in a
// row were locked. The newest cohorts alternate with random ones. A hole thus need not queue behind the many
// that a hung fan-out has locked for longer, and every hole gets its turn in some call.

const (
	// voidFailuresMax limits the failed attempts of one call.
	voidFailuresMax = 10
	// voidRowsMax limits the rows that one call inserts.
	voidRowsMax = 10_000
	// endCohort is how far apart the reports of one fan-out's numbers may be.
	endCohort = 100 * time.Millisecond
)

// hole is a run of absent numbers.
type hole struct {
	span
	// overdue is when a reader may void them.
	overdue time.Time
	// firstOverdue is that time as of the first read that stopped here, or zero if that is unknown.
	firstOverdue time.Time
	// atEnd is set if no row follows. The last number is then one that seqsvr reported.
	atEnd bool
}

// long reports whether the hole needs the placeholders of a long gap.
func (h hole) long() bool { return h.last-h.seq >= fenceWidth }

func (h hole) rows() int { return int(min(h.last-h.seq, fenceWidth)) + 1 }

// recency orders holes from old to new. A later message moves overdue, but does not make a hole new.
func (h hole) recency() int64 {
	if h.firstOverdue.IsZero() {
		return h.overdue.UnixMilli()
	}
	return min(h.overdue.UnixMilli(), h.firstOverdue.UnixMilli())
}

type cohort struct {
	atEnd bool
	ms    int64
}

func (h hole) cohort() cohort {
	if h.atEnd {
		return cohort{true, h.overdue.Truncate(endCohort).UnixMilli()}
	}
	return cohort{false, h.overdue.UnixMilli()}
}

// voiding is the outcome of voidOverdue.
type voiding struct {
	// changed has the conversations in which a hole is gone.
	changed map[string]bool
	// more is set if holes remain only because of voidRowsMax.
	more bool
}

// voidOverdue tries to void the overdue holes that a read has found.
func (l *Log) voidOverdue(ctx context.Context, scans []scan) (voiding, error) {
	holes := overdueHoles(scans)
	result := voiding{changed: map[string]bool{}}
	size, budget, failures, misses := len(holes), voidRowsMax, 0, 0
	for len(holes) > 0 && budget > 0 && failures < voidFailuresMax {
		n, rows := 0, 0
		for n < min(size, len(holes)) && rows < budget {
			n, rows = n+1, rows+holes[n].rows()
		}
		done, err := l.tryVoid(ctx, holes[:n])
		if err != nil {
			return result, err
		}
		if done {
			for _, h := range holes[:n] {
				result.changed[h.conversation] = true
			}
			holes, size, budget, misses = holes[n:], 2*n, budget-rows, 0
			continue
		}
		failures, size = failures+1, 1
		if n > 1 {
			continue
		}
		locked := holes[0].cohort()
		holes, misses = holes[1:], misses+1
		for misses == 2 && len(holes) > 0 && holes[0].cohort() == locked {
			holes = holes[1:]
		}
		if len(holes) > 0 && holes[0].cohort() != locked {
			misses = 0
		}
	}
	result.more = len(holes) > 0 && budget <= 0
	return result, nil
}

// overdueHoles returns each overdue hole once, grouped by cohort. Those that hold messages back come first.
func overdueHoles(scans []scan) []hole {
	now, seen, byCohort := time.Now(), map[position]bool{}, map[cohort][]hole{}
	for _, s := range scans {
		for _, h := range s.holes {
			if !h.overdue.After(now) && !seen[h.position] {
				seen[h.position] = true
				byCohort[h.cohort()] = append(byCohort[h.cohort()], h)
			}
		}
	}
	var cohorts, atEnd [][]hole
	for c, holes := range byCohort {
		shuffle(holes)
		if c.atEnd {
			atEnd = append(atEnd, holes)
		} else {
			cohorts = append(cohorts, holes)
		}
	}
	return append(inTurns(cohorts), inTurns(atEnd)...)
}

// inTurns joins cohorts, taking the newest and a random one in turn.
func inTurns(cohorts [][]hole) (holes []hole) {
	slices.SortFunc(cohorts, func(a, b []hole) int { return cmp.Compare(b[0].recency(), a[0].recency()) })
	for newest, random := range rand.Perm(len(cohorts)) {
		for _, i := range []int{newest, random} {
			holes, cohorts[i] = append(holes, cohorts[i]...), nil
		}
	}
	return holes
}

func shuffle[T any](items []T) {
	rand.Shuffle(len(items), func(i, j int) { items[i], items[j] = items[j], items[i] })
}

// tryVoid voids all of the holes in one transaction, or none. An error of several holes counts only as a
// failed attempt, because a conflict looks like any other error. It recurs if it is more than that.
func (l *Log) tryVoid(ctx context.Context, holes []hole) (done bool, err error) {
	// All transactions lock their rows in the same order.
	sorted := slices.SortedFunc(slices.Values(holes), func(a, b hole) int {
		return cmp.Or(cmp.Compare(a.conversation, b.conversation), cmp.Compare(a.seq, b.seq))
	})
	var absent []span
	var ends []*claim
	for _, h := range sorted {
		if h.long() {
			ends = append(ends, &claim{position: position{h.conversation, h.last}, voidGap: true})
		} else {
			absent = append(absent, following(h.conversation, h.seq-1, int64(h.rows()))...)
		}
	}
	err = l.writeVoids(ctx, func(tx *sql.Tx) error {
		first := sorted[0]
		if err := l.failIfLocked(ctx, tx, spansAt([]position{first.position, {first.conversation, first.last}})); err != nil {
			return err
		}
		if err := l.insertVoids(ctx, tx, absent, l.dialect.ignoreConflicts); err != nil || len(ends) == 0 {
			return err
		}
		return l.insert(ctx, tx, ends, nil, nil)
	})
	switch {
	case err == nil:
		return true, nil
	case ctx.Err() != nil:
		return false, ctx.Err()
	case len(holes) > 1, l.isLocked(err), errors.Is(err, errFenced):
		return false, nil
	}
	// Another process may have been quicker.
	covers, coverErr := l.covered(ctx, l.db, position{holes[0].conversation, holes[0].last})
	if coverErr == nil && covers[0].last >= holes[0].seq {
		return true, nil
	}
	return false, err
}
