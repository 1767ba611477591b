package state

import (
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
)

// Refusal is the reason why a command, a batch or an op had no effect.
type Refusal uint8

const (
	OK Refusal = iota
	// RefusedNotBootstrapped means that the Set is not bootstrapped yet, and RefusedBootstrapped that it
	// already is.
	RefusedNotBootstrapped
	RefusedBootstrapped
	// RefusedSession means that the session is unknown or has ended.
	RefusedSession
	// RefusedIncarnation means that the AllocSvr's incarnation in the request does not match its
	// session, usually because it has restarted or reconnected since.
	RefusedIncarnation
	// RefusedOldBatch means that this batch or a later one has already been applied.
	RefusedOldBatch
	// RefusedNotOwner means that the sender does not own the section.
	RefusedNotOwner
	// RefusedEpoch means that the request's fencing token (epoch) is not the section's current one.
	RefusedEpoch
	// RefusedCur means that the last issued number that the sender reports (Op.Cur) contradicts the
	// stored record, so the sender's memory cannot be trusted.
	RefusedCur
	// RefusedExhausted means that the key has reached MaxSeq.
	RefusedExhausted
	// RefusedHeld means that the key or section is still in use by an AllocSvr.
	RefusedHeld
	// RefusedLower means that the command would lower a counter.
	RefusedLower
	// RefusedInvalid means that a field is out of range.
	RefusedInvalid
	// RefusedRange means that this Set does not own the key, or that a migration command conflicts
	// with the ranges that this Set owns or is migrating.
	RefusedRange
	// RefusedFrozen means that the key cannot change because it is being migrated.
	RefusedFrozen
	// RefusedSealed means that a migration's source Set cannot take the keys back, because they may
	// already have been assigned to the target Set.
	RefusedSealed
	// RefusedThawed means that the source Set has aborted the migration chunk, and serves its keys
	// again.
	RefusedThawed
	// RefusedWaiting means that some AllocSvrs may still be serving the migrating keys.
	RefusedWaiting
	// RefusedOldPart means that the command does not address the migration's current chunk.
	RefusedOldPart
	// RefusedDirectory means that the directory rejected the command. Reply.Detail gives the
	// reason.
	RefusedDirectory
	// RefusedClosed means that the Set is closed, and Reply.Detail gives the reason.
	// RefusedOpen means that it is not closed.
	RefusedClosed
	RefusedOpen
	// RefusedOldArena means that the AllocSvr's shared-memory file (its arena) is an outdated copy.
	// The AllocSvr must discard it and start a new session.
	RefusedOldArena
	// RefusedOldStore means that the stores were rolled back to old data, so the Set has stopped
	// serving.
	RefusedOldStore
	// RefusedLease means that the command's lease duration is no longer the current one.
	RefusedLease
	// RefusedKind means that the operation does not match the kind of space (exact or ordinary).
	RefusedKind
	// RefusedCount means that the request ID was used before with a different count. The result's
	// Bound minus its Floor is the original count.
	RefusedCount
	// RefusedEvicted means that the generated request ID may have been used and evicted. Unlike other
	// refusals, it says nothing about earlier attempts.
	RefusedEvicted
)

// Reply is the result of Apply.
type Reply struct {
	Refusal Refusal
	// Session is the session's state after a Register or Resume command. It is also set if a Resume
	// is rejected with RefusedIncarnation.
	Session SessionState
	// Owned lists the sections of a resumed session.
	Owned []OwnedSection
	// Applied lists the assignments that took effect.
	Applied []Assignment
	// Results has one entry per op of a batch.
	Results []OpResult
	// Move is the ID of the new migration, in the reply to a StartMove command.
	Move sets.MoveID
	// Detail explains a rejection by the directory, or why the Set is closed.
	Detail string
	// RequestsSinceMS is the start time (Unix ms) of the Set's deduplication history. It is set
	// only for a batch that contains an OpAlloc.
	RequestsSinceMS int64 `since:"4"`
	// Batches holds the reply to each batch of a Round command. These replies are encoded
	// separately, not as part of this one.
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
	// Floor is the key's stored counter value after the operation, and Bound is the end of its
	// reserved range. They are equal if no numbers are reserved.
	Floor, Bound terms.Seq
	// GapFrom, GapTo and GapCause describe a gap: the numbers skipped just before the key's next
	// number. GapTo is 0 if there is no gap. The owner must report the gap to the client that
	// receives the next number. Until then, every result for the key includes the gap.
	GapFrom, GapTo terms.Seq
	GapCause       Cause
	// SectionEpoch is the section's current fencing token. It is set even on a rejection, so that a
	// sender with an outdated token learns the current one.
	SectionEpoch terms.Epoch
	// Existed reports whether the key already existed. It is set only for an advance with the
	// Op.Issued flag.
	Existed bool `since:"2"`
	// Replayed is set if an OpAlloc returned the numbers of an earlier request with the same ID.
	Replayed bool `since:"4"`
	// Packed is the part that an OpFetch asked for.
	Packed string `since:"6"`
	// Backlog is unused. It keeps its place in the encoding, and stores up to 0.12.0 set it.
	Backlog uint64 `since:"6"`
}

var refusalNames = [...]string{
	OK:                     "ok",
	RefusedNotBootstrapped: "cluster not bootstrapped yet",
	RefusedBootstrapped:    "cluster already bootstrapped",
	RefusedSession:         "session unknown or ended",
	RefusedIncarnation:     "not the session's present incarnation",
	RefusedOldBatch:        "batch sequence already applied",
	RefusedNotOwner:        "section not owned by the session",
	RefusedEpoch:           "not the section's present epoch",
	RefusedCur:             "number outside what the record allows",
	RefusedExhausted:       "no numbers left",
	RefusedHeld:            "held by an owner",
	RefusedLower:           "would lower a counter",
	RefusedInvalid:         "field out of range",
	RefusedRange:           "range not of this set",
	RefusedFrozen:          "range frozen",
	RefusedSealed:          "part sealed",
	RefusedThawed:          "part thawed",
	RefusedWaiting:         "migration chunk not released yet",
	RefusedOldPart:         "not the current migration chunk",
	RefusedDirectory:       "refused by the directory",
	RefusedClosed:          "set closed",
	RefusedOpen:            "set not closed",
	RefusedOldArena:        "arena is an old copy",
	RefusedOldStore:        "state is an old copy",
	RefusedLease:           "not the present length of leases",
	RefusedKind:            "other kind of space",
	RefusedCount:           "request id used with another count",
	RefusedEvicted:         "request id may have been evicted",
}

func (r Refusal) String() string { return terms.NameOf("refusal", uint8(r), refusalNames[:]) }
