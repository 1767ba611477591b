package state

// Bugs disables individual safety mechanisms of the stores, so that fault-injection tests can prove
// that they would detect the resulting failure. It must be zero outside tests, because each flag
// allows duplicate numbers or unrecorded gaps.
type Bugs struct {
	// AckBeforeCommit replies to a batch without waiting for a quorum.
	AckBeforeCommit bool
	// SkipVerifyLeader acknowledges heartbeats and answers reads without asking a quorum.
	SkipVerifyLeader bool
	// SkipLeaderWait lets a new leader immediately expire the sessions that it has not heard from.
	SkipLeaderWait bool
	// SkipSeal commits a migration chunk that its source has not sealed.
	SkipSeal bool
	// ThawSealed makes a leader propose to unfreeze a sealed chunk without the directory's commit
	// or abort decision.
	ThawSealed bool

	// SkipEpochFence accepts ops for sections that the sender no longer owns.
	SkipEpochFence bool
	// SkipIncarnationFence accepts batches from an earlier incarnation of the session.
	SkipIncarnationFence bool
	// SkipBatchFence accepts delayed duplicates of batches, including releases.
	SkipBatchFence bool
	// ReuseEpoch assigns a section to its next owner without increasing the epoch.
	ReuseEpoch bool
	// IgnoreCleanMark treats every past epoch as if its owner's machine had been lost.
	IgnoreCleanMark bool

	// ExtendWhileClosed allows range reservations in a closed Set.
	ExtendWhileClosed bool
	// CloseKeepsSessions keeps sessions and their sections when a Set closes.
	CloseKeepsSessions bool
	// ForgetRaise reopens a Set without applying the restore margin.
	ForgetRaise bool
	// ReuseFounding gives a Set the same IDs each time that it is bootstrapped.
	ReuseFounding bool
	// FoundAlone bootstraps a Set from an empty directory without waiting for the other initial
	// members.
	FoundAlone bool
	// TrustOldStore ignores a session that proves the stores' state to be stale.
	TrustOldStore bool
	// TrustOldArena resumes a session from an old copy of its arena.
	TrustOldArena bool
	// AdvanceLowers lets an advance decrease a counter.
	AdvanceLowers bool
	// ForgetLongLease assumes that a new lease duration also applies to the leases already granted.
	ForgetLongLease bool

	// ExtendOutsideRanges allows reservations and advances in ranges that are frozen or belong to
	// another Set.
	ExtendOutsideRanges bool
	// ThawAfterSeal lets the source unfreeze a sealed range on its own.
	ThawAfterSeal bool
	// SealWhileWaiting seals a migration chunk before all owners have released its range.
	SealWhileWaiting bool
	// ImportStalePart imports records of an earlier chunk, or of a chunk that is already active.
	ImportStalePart bool
	// ActivateBeforeCommit activates a chunk without a map that proves its commit.
	ActivateBeforeCommit bool
	// OverwriteFloors lets the last imported record win instead of the one with the higher floor.
	OverwriteFloors bool
	// KeepLeftovers merges imported records by their floors, but keeps the bound and epoch of a
	// leftover record from an earlier migration.
	KeepLeftovers bool
	// SettleLeftovers records gaps in the leftover records of ranges that have migrated away.
	SettleLeftovers bool
	// ForgetVacated treats a range that a session has released as lost when the session ends.
	ForgetVacated bool
	// SkipVacated leaves the records of a released range unchanged when their epoch is settled.
	SkipVacated bool
	// ReopenKeepsFrozen lets a frozen chunk migrate even though Reopen has changed its records
	// since they were compared.
	ReopenKeepsFrozen bool
	// RaiseImports applies the target Set's restore margins to imported records.
	RaiseImports bool
	// ForgetUntouched lets keys without a record start at 1, ignoring the source Set's restore
	// margin.
	ForgetUntouched bool
	// SnapshotWithoutRequests leaves the request IDs of exact spaces out of snapshots.
	SnapshotWithoutRequests bool
}
