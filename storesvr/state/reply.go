package state

import (
	"fmt"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
)

// Refusal says why a command, a batch or an op had no effect.
type Refusal uint8

const (
	OK Refusal = iota
	// RefusedNotFounded: no Genesis yet. RefusedFounded: a second Genesis.
	RefusedNotFounded
	RefusedFounded
	// RefusedSession: the session is unknown or has ended.
	RefusedSession
	// RefusedIncarnation: not the session's present incarnation.
	RefusedIncarnation
	// RefusedOldBatch: the batch sequence was applied already, or a later one was.
	RefusedOldBatch
	// RefusedNotOwner: another session (or none) owns the section.
	RefusedNotOwner
	// RefusedEpoch: the section is at another epoch.
	RefusedEpoch
	// RefusedCur: Cur is outside what the record allows; the sender's memory cannot be trusted.
	RefusedCur
	// RefusedExhausted: the key has no numbers left below MaxSeq.
	RefusedExhausted
	// RefusedHeld: the key or section is held by an owner, which must hand it back first.
	RefusedHeld
	// RefusedLower: the command would lower a counter.
	RefusedLower
	// RefusedInvalid: a field is out of its range.
	RefusedInvalid
	// RefusedRange: the position is not (yet, or any more) of this Set's own
	// ranges; of a move's command: its range is not what the command needs.
	RefusedRange
	// RefusedFrozen: the key's range is frozen or sealed, on its way to another Set.
	RefusedFrozen
	// RefusedSealed: the part is sealed; only the directory's verdict releases it.
	RefusedSealed
	// RefusedThawed: the part has thawed and never goes on.
	RefusedThawed
	// RefusedWaiting: sessions have not vacated the part yet.
	RefusedWaiting
	// RefusedOldPart: not the part of the move that is at hand here.
	RefusedOldPart
	// RefusedDirectory: the directory refuses; Reply.Detail says why.
	RefusedDirectory
	// RefusedClosed: the Set is closed; Reply.Detail says why. RefusedOpen: it is not.
	RefusedClosed
	RefusedOpen
	// RefusedOldArena: the sender's arena is an old copy: it must be put aside, and the
	// process starts as after the loss of its machine.
	RefusedOldArena
	// RefusedOldStore: this state is an old copy, and has closed for it.
	RefusedOldStore
	// RefusedLease: leases have another length by now.
	RefusedLease
	// RefusedKind: the operation is for exact spaces and the key's is ordinary, or the reverse.
	RefusedKind
	// RefusedCount: the request ID was used with another count, which is Bound − Floor.
	RefusedCount
)

// Reply is what Apply answers.
type Reply struct {
	Refusal Refusal
	// Session is the session's state after Register, Resume, and as it is when a
	// Resume is refused with RefusedIncarnation.
	Session SessionState
	// Owned lists the sections of a resumed session.
	Owned []OwnedSection
	// Applied lists the assignments that took effect.
	Applied []Assignment
	// Results has one entry per op of a batch.
	Results []OpResult
	// Move is what a StartMove started.
	Move sets.MoveID
	// Detail is the directory's refusal in words, or why the Set is closed.
	Detail string
	// RequestsSinceMS is Meta.RequestsSinceMS after a batch with an OpAlloc.
	RequestsSinceMS int64 `since:"4"`
	// Batches has the reply to each batch of a Round. They are encoded one by one.
	Batches []Reply `since:"never"`
}

// OwnedSection is a section with the epoch in which it is owned.
type OwnedSection struct {
	Section terms.Section
	Epoch   terms.Epoch
}

// OpResult answers one op.
type OpResult struct {
	Refusal Refusal
	// Floor and Bound of the key after an extend or an advance; after a return both are Cur, or
	// the end of a hole that follows Cur and that the owner had not heard of.
	Floor, Bound terms.Seq
	// Hole that ends at Floor and that no reply to a client can have declared
	// yet, since nothing was issued after it; HoleTo is 0 when there is none.
	// Repeating the extend answers it again until Cur has passed it. It spans
	// holes of several causes when they touch.
	HoleFrom, HoleTo terms.Seq
	HoleCause        Cause
	// SectionEpoch is the section's present epoch, also in a refusal, for a
	// sender that lost a reply. After a release to nobody it is still the
	// sender's, and the refusal is RefusedNotOwner.
	SectionEpoch terms.Epoch
	// Existed: the key of an advance with Issued existed before it.
	Existed bool `since:"2"`
	// Replayed: the numbers of an OpAlloc are those of an earlier one with the same ID.
	Replayed bool `since:"4"`
}

var refusalNames = [...]string{
	OK:                 "ok",
	RefusedNotFounded:  "cluster not founded yet",
	RefusedFounded:     "cluster already founded",
	RefusedSession:     "session unknown or ended",
	RefusedIncarnation: "not the session's present incarnation",
	RefusedOldBatch:    "batch sequence already applied",
	RefusedNotOwner:    "section not owned by the session",
	RefusedEpoch:       "not the section's present epoch",
	RefusedCur:         "number outside what the record allows",
	RefusedExhausted:   "no numbers left",
	RefusedHeld:        "held by an owner",
	RefusedLower:       "would lower a counter",
	RefusedInvalid:     "field out of range",
	RefusedRange:       "range not of this set",
	RefusedFrozen:      "range frozen",
	RefusedSealed:      "part sealed",
	RefusedThawed:      "part thawed",
	RefusedWaiting:     "part not vacated yet",
	RefusedOldPart:     "not the part at hand",
	RefusedDirectory:   "refused by the directory",
	RefusedClosed:      "set closed",
	RefusedOpen:        "set not closed",
	RefusedOldArena:    "arena is an old copy",
	RefusedOldStore:    "state is an old copy",
	RefusedLease:       "not the present length of leases",
	RefusedKind:        "other kind of space",
	RefusedCount:       "request id used with another count",
}

func (r Refusal) String() string { return nameOf("refusal", uint8(r), refusalNames[:]) }

// nameOf is what a number is called; one that has no name may be of a newer program.
func nameOf(what string, n uint8, names []string) string {
	if int(n) < len(names) && names[n] != "" {
		return names[n]
	}
	return fmt.Sprintf("%s(%d)", what, n)
}
