package state

// Bugs switches single mechanisms of the durable tier off, so that fault-injection tests can
// show that they would notice. Never set outside tests; each switch but the zero
// value makes duplicates or undeclared losses possible.
type Bugs struct {
	// AckBeforeCommit answers a batch with what it would do, without waiting for a quorum.
	AckBeforeCommit bool
	// SkipVerifyLeader acknowledges heartbeats and answers reads without asking a quorum.
	SkipVerifyLeader bool
	// SkipLeaderWait lets a new leader expire at once whom it has not heard from.
	SkipLeaderWait bool
	// SkipSeal commits a part of a move that its source has not sealed.
	SkipSeal bool
	// ThawSealed has a leader propose to thaw also what is sealed, without a verdict.
	ThawSealed bool

	// SkipEpochFence accepts ops for sections that the sender no longer owns.
	SkipEpochFence bool
	// SkipIncarnationFence accepts batches of a dead process of the session.
	SkipIncarnationFence bool
	// SkipBatchFence accepts delayed copies of batches, hand-backs among them.
	SkipBatchFence bool
	// ReuseEpoch gives a section to its next owner at the epoch of the last one.
	ReuseEpoch bool
	// IgnoreCleanMark treats every past epoch as lost with its machine.
	IgnoreCleanMark bool

	// ExtendWhileClosed acquires and raises keys of a closed Set.
	ExtendWhileClosed bool
	// CloseKeepsSessions leaves a closed Set its owners.
	CloseKeepsSessions bool
	// ForgetRaise reopens a Set with its counters as they are.
	ForgetRaise bool
	// ReuseFounding gives each life of a Set the ids of its first.
	ReuseFounding bool
	// FoundAlone founds a Set on an empty directory without asking the other founders.
	FoundAlone bool
	// TrustOldStore does not heed a session that knows more than the state.
	TrustOldStore bool
	// TrustOldArena resumes a session from an old copy of its arena.
	TrustOldArena bool
	// AdvanceLowers advances a counter to whatever is asked for.
	AdvanceLowers bool
	// ForgetLongLease takes a new length of leases for that of all.
	ForgetLongLease bool

	// ExtendOutsideRanges acquires and raises keys of ranges that are not the
	// Set's own, or frozen.
	ExtendOutsideRanges bool
	// ThawAfterSeal lets the source take a sealed range back by itself.
	ThawAfterSeal bool
	// SealWhileWaiting seals a part that owners have not vacated.
	SealWhileWaiting bool
	// ImportStalePart joins records of an earlier part, or after the activation.
	ImportStalePart bool
	// ActivateBeforeCommit believes who says so that a part is committed.
	ActivateBeforeCommit bool
	// OverwriteFloors joins records by taking whichever comes last.
	OverwriteFloors bool
	// KeepLeftovers joins records by their floors, but leaves bound and epoch of
	// what is left from an earlier time.
	KeepLeftovers bool
	// SettleLeftovers declares holes in what is left of ranges that went away.
	SettleLeftovers bool
	// ForgetVacated takes what a session had vacated for lost when it ends.
	ForgetVacated bool
	// SkipVacated leaves what a session had vacated as it is when its epoch is settled.
	SkipVacated bool
	// ReopenKeepsFrozen moves parts whose records a Reopen has raised after they were compared.
	ReopenKeepsFrozen bool
	// RaiseImports counts records that come from another Set as never raised.
	RaiseImports bool
	// ForgetUntouched lets keys without a record begin at 1, whatever Set they come from.
	ForgetUntouched bool
	// SnapshotWithoutRequests leaves the request IDs of exact spaces out of snapshots.
	SnapshotWithoutRequests bool
}
