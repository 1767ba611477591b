package state

import (
	"fmt"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
)

// Refusal is the reason why a command, a batch or an op had no effect.
type Refusal uint8

const (
	OK Refusal = iota
	// RefusedNotFounded means that the Set is not bootstrapped yet, and RefusedFounded that it
	// already is.
	RefusedNotFounded
	RefusedFounded
	// RefusedSession means that the session is unknown or has ended.
	RefusedSession
	// RefusedIncarnation means that the sender is not the session's current incarnation.
	RefusedIncarnation
	// RefusedOldBatch means that this batch or a later one has already been applied.
	RefusedOldBatch
	// RefusedNotOwner means that the sender does not own the section.
	RefusedNotOwner
	// RefusedEpoch means that the section has another epoch.
	RefusedEpoch
	// RefusedCur means that Cur is inconsistent with the record, so the sender's memory cannot be
	// trusted.
	RefusedCur
	// RefusedExhausted means that the key has reached MaxSeq.
	RefusedExhausted
	// RefusedHeld means that an owner holds the key or section, and must release it first.
	RefusedHeld
	// RefusedLower means that the command would lower a counter.
	RefusedLower
	// RefusedInvalid means that a field is out of range.
	RefusedInvalid
	// RefusedRange means that this Set does not own the key's position. For a migration command, it
	// means that the range's ownership does not allow the command.
	RefusedRange
	// RefusedFrozen means that the key's range is frozen or sealed for a migration.
	RefusedFrozen
	// RefusedSealed means that the chunk is sealed, so only the directory's decision can unfreeze
	// it.
	RefusedSealed
	// RefusedThawed means that the chunk was unfrozen and cannot continue.
	RefusedThawed
	// RefusedWaiting means that some sessions have not released the chunk's range yet.
	RefusedWaiting
	// RefusedOldPart means that the command does not address the migration's current chunk.
	RefusedOldPart
	// RefusedDirectory means that the directory rejected the command. Reply.Detail gives the
	// reason.
	RefusedDirectory
	// RefusedClosed means that the Set is closed, and Reply.Detail gives the reason. RefusedOpen
	// means that it is not closed.
	RefusedClosed
	RefusedOpen
	// RefusedOldArena means that the sender's arena is stale. The sender must discard it, and start
	// as after a machine loss.
	RefusedOldArena
	// RefusedOldStore means that the stores' state is stale, and the Set has therefore closed.
	RefusedOldStore
	// RefusedLease means that the lease duration has changed since.
	RefusedLease
	// RefusedKind means that the operation needs an exact space and the key's space is ordinary, or
	// the reverse.
	RefusedKind
	// RefusedCount means that the request ID was used with a different count. The original count is
	// Bound − Floor.
	RefusedCount
)

// Reply is the result of Apply.
type Reply struct {
	Refusal Refusal
	// Session is the session's state after a Register or Resume, including a Resume that is
	// rejected with RefusedIncarnation.
	Session SessionState
	// Owned lists the sections of a resumed session.
	Owned []OwnedSection
	// Applied lists the assignments that took effect.
	Applied []Assignment
	// Results has one entry per op of a batch.
	Results []OpResult
	// Move is the ID of the migration that a StartMove started.
	Move sets.MoveID
	// Detail explains a rejection by the directory, or why the Set is closed.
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

// OpResult is the result of one op.
type OpResult struct {
	Refusal Refusal
	// Floor and Bound are the key's values after a reservation or an advance. After a release both
	// are Cur, or the end of a gap directly above Cur that the owner did not know of.
	Floor, Bound terms.Seq
	// HoleFrom, HoleTo and HoleCause describe a gap that ends at Floor and that no client has been
	// told of, because no number was issued after it. HoleTo is 0 if there is none. Each
	// reservation reports the gap again until Cur has passed it. Adjacent gaps are reported as one,
	// even if their causes differ.
	HoleFrom, HoleTo terms.Seq
	HoleCause        Cause
	// SectionEpoch is the section's current epoch. It is also set in a rejection, for a sender that
	// lost a reply. After a release without a next owner it is still the sender's epoch, and a
	// retry gets RefusedNotOwner.
	SectionEpoch terms.Epoch
	// Existed reports whether the key existed before an advance with Issued.
	Existed bool `since:"2"`
	// Replayed is set if an OpAlloc returned the numbers of an earlier request with the same ID.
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
	RefusedWaiting:     "migration chunk not released yet",
	RefusedOldPart:     "not the current migration chunk",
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

// nameOf returns the name of an enumeration value. A value without a name may come from a newer
// binary, and is formatted as a number.
func nameOf(what string, n uint8, names []string) string {
	if int(n) < len(names) && names[n] != "" {
		return names[n]
	}
	return fmt.Sprintf("%s(%d)", what, n)
}
