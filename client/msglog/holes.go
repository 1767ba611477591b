package msglog

import (
	"cmp"
	"context"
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
	search := voidSearch{left: holes, pieceSize: len(holes), rowsLeft: voidRowsMax}
	result := voiding{changed: map[string]bool{}}
	for search.continues() {
		piece := search.nextPiece()
		done, err := l.tryVoid(ctx, piece)
		if err != nil {
			return result, err
		}
		if !done {
			search.failed(piece)
			continue
		}
		search.succeeded(piece)
		for _, h := range piece {
			result.changed[h.conversation] = true
		}
	}
	result.more = len(search.left) > 0 && search.rowsLeft <= 0
	return result, nil
}

// voidSearch chooses the holes of each attempt.
type voidSearch struct {
	// left holds the holes that are neither voided nor given up, with those of a cohort side by side.
	left []hole
	// pieceSize is how many holes the next attempt takes. It doubles after a success, and is 1 after a failure.
	pieceSize int
	// rowsLeft and failures count towards voidRowsMax and voidFailuresMax.
	rowsLeft, failures int
	// lastWasLocked is set if the hole before left was locked, and is in the same cohort as the next one.
	lastWasLocked bool
}

func (s *voidSearch) continues() bool {
	return len(s.left) > 0 && s.rowsLeft > 0 && s.failures < voidFailuresMax
}

func (s *voidSearch) nextPiece() []hole {
	piece := s.left[:min(s.pieceSize, len(s.left))]
	rows := 0
	for i, h := range piece {
		rows += h.rows()
		if rows >= s.rowsLeft {
			return piece[:i+1]
		}
	}
	return piece
}

func (s *voidSearch) succeeded(piece []hole) {
	for _, h := range piece {
		s.rowsLeft -= h.rows()
	}
	s.left = s.left[len(piece):]
	s.pieceSize = 2 * len(piece)
	s.lastWasLocked = false
}

func (s *voidSearch) failed(piece []hole) {
	s.failures++
	s.pieceSize = 1
	if len(piece) > 1 {
		return // It is not known which of them is locked.
	}
	locked := piece[0].cohort()
	s.left = s.left[1:]
	if s.lastWasLocked { // Two in a row suggest that the cohort's writer hangs.
		for s.nextIsIn(locked) {
			s.left = s.left[1:]
		}
	}
	s.lastWasLocked = s.nextIsIn(locked)
}

func (s *voidSearch) nextIsIn(c cohort) bool { return len(s.left) > 0 && s.left[0].cohort() == c }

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
	absent := make([]span, len(holes))
	for i, h := range holes {
		absent[i] = h.span
	}
	err = l.void(ctx, absent)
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
