package sets

import (
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
)

type (
	// MoveID identifies a migration of ranges between two Sets. IDs are consecutive, and 0 means
	// none.
	MoveID uint64
	// Part numbers the chunks of a migration, starting at 1. Each retry of a chunk gets a new
	// number, and 0 means none.
	Part uint32
)

// MoveState is the overall state of a migration.
type MoveState uint8

const (
	MoveRunning MoveState = 1
	// MoveAborting means that an abort was requested. The migration ends after its current chunk.
	MoveAborting MoveState = 2
	// MoveDone means that all ranges have been migrated.
	MoveDone MoveState = 3
	// MoveAborted means that the migration ended early. Chunks that were already committed stay
	// with the target Set.
	MoveAborted MoveState = 4
)

// PartState is the state of a migration's current chunk.
type PartState uint8

const (
	// PartNone means that no migration chunk is in progress on the source or the target Set.
	PartNone PartState = 0
	PartOpen PartState = 1
	// PartCommitted means that the chunk's keys now belong to the target Set. This cannot be
	// undone.
	PartCommitted PartState = 2
	// PartAborted means that the chunk will never be committed, so the source Set may resume
	// serving it.
	PartAborted PartState = 3
)

// Verdict is the decision to commit or abort one migration chunk, as recorded in the directory.
type Verdict uint8

const (
	// VerdictOpen means that the chunk is neither committed nor aborted yet. The caller must wait.
	VerdictOpen      Verdict = 0
	VerdictCommitted Verdict = 1
	VerdictAborted   Verdict = 2
	// VerdictOver means that the outcome of the migration chunk is no longer recorded. A Set that
	// is still waiting for it can assume an abort, because a commit stays recorded until both Sets
	// have acknowledged it.
	VerdictOver Verdict = 3
)

// Limits on migrations.
const (
	// RunningMax is the maximum number of concurrent migrations.
	RunningMax = 16
	// SpanMax is the maximum number of migrations from the oldest running one to the newest. Each
	// Set keeps a record of all of them, so the limit bounds memory use.
	SpanMax = 64
	// EndedMax is how many ended migrations the directory remembers.
	EndedMax = 64
	// MoveRangesMax is the maximum number of ranges in one migration.
	MoveRangesMax = 256
	// ReasonBytesMax is the maximum length of a stored reason. Longer reasons are truncated.
	ReasonBytesMax = 512
)

// Limits and defaults for migration chunks. Larger chunks pause allocation for longer, and smaller
// chunks add overhead.
const (
	PartKeysMin     = 1
	PartKeysMax     = 1 << 17
	PartKeysDefault = 4 << 10
	// The freeze timeout limits how long a migration may pause allocation on a chunk of keys. If
	// the chunk is not ready for transfer in time, the source Set resumes allocating.
	FreezeTimeoutMin     = 50 * time.Millisecond
	FreezeTimeoutDefault = 3 * time.Second
)

// Move is a migration. It transfers ranges from one Set to another in order, one chunk at a time.
type Move struct {
	ID       MoveID
	From, To string
	// Ranges are the ranges to migrate, sorted and merged.
	Ranges []Range
	State  MoveState
	Reason string
	// At is the index in Ranges of the range being migrated, and Next is the first position in that
	// range still to migrate. When the migration is complete, At is len(Ranges) and Next is 0.
	At   int
	Next terms.Position
	// Part, PartRange and PartState are the number, key range and state of the latest chunk. A
	// chunk in progress starts at the first position that has not been migrated.
	Part      Part
	PartRange Range
	PartState PartState
	// Parts, Keys and Checksum are totals over the chunks that have been committed so far.
	Parts    uint32
	Keys     uint64
	Checksum uint64
	// Frozen records how long allocation was paused for each chunk.
	Frozen Frozen
	// StartedMS and EndedMS come from the leaders' clocks and are used only for display.
	StartedMS, EndedMS int64
}

// Over reports whether the migration has completed or has been aborted.
func (m *Move) Over() bool { return m.State == MoveDone || m.State == MoveAborted }

// Left returns the ranges that have not been migrated yet.
func (m *Move) Left() []Range {
	if m.At >= len(m.Ranges) {
		return nil
	}
	left := append([]Range{}, m.Ranges[m.At:]...)
	left[0].Lo = m.Next
	return left
}

// Moved returns the ranges that have been migrated, sorted and merged.
func (m *Move) Moved() []Range {
	moved := append([]Range{}, m.Ranges[:m.At]...)
	if m.At < len(m.Ranges) && m.Next > m.Ranges[m.At].Lo {
		r := m.Ranges[m.At]
		r.Last = m.Next - 1
		moved = append(moved, r)
	}
	return moved
}

func (m *Move) advance(r Range) {
	if r.Last < m.Ranges[m.At].Last {
		m.Next = r.Last + 1
		return
	}
	m.At++
	m.Next = 0
	if m.At < len(m.Ranges) {
		m.Next = m.Ranges[m.At].Lo
	}
}

func (s MoveState) String() string {
	return terms.NameOf("move state", uint8(s), []string{MoveRunning: "running", MoveAborting: "aborting", MoveDone: "done", MoveAborted: "aborted"})
}

func (s PartState) String() string {
	return terms.NameOf("part state", uint8(s), []string{PartNone: "ended", PartOpen: "open", PartCommitted: "committed", PartAborted: "aborted"})
}

func (v Verdict) String() string {
	return terms.NameOf("verdict", uint8(v), []string{VerdictOpen: "open", VerdictCommitted: "committed", VerdictAborted: "aborted", VerdictOver: "over"})
}
