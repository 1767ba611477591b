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
	// SkipSeal commits a migration chunk before its source Set has promised to keep it frozen.
	SkipSeal bool
	// ThawSealed makes a leader unfreeze a migration chunk that it has promised to keep frozen,
	// without waiting for the directory to commit or abort it.
	ThawSealed bool

	// SkipEpochFence accepts ops for sections that the sender no longer owns.
	SkipEpochFence bool
	// SkipIncarnationFence accepts batches from an earlier incarnation of the session.
	SkipIncarnationFence bool
	// SkipBatchFence accepts delayed duplicates of batches, including releases.
	SkipBatchFence bool
	// ReuseEpoch assigns a section to its next owner without increasing the epoch.
	ReuseEpoch bool
	// IgnoreCleanMark treats every previous owner of a section as lost, even one that released the
	// section cleanly.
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
	// TrustOldStore ignores evidence from an AllocSvr that the stores were rolled back.
	TrustOldStore bool
	// TrustOldArena lets an AllocSvr resume its session from an outdated copy of its shared-memory
	// file.
	TrustOldArena bool
	// AdvanceLowers lets an advance decrease a counter.
	AdvanceLowers bool
	// ForgetLongLease assumes that a new lease duration also applies to the leases already granted.
	ForgetLongLease bool

	// ExtendOutsideRanges allows reservations and advances in ranges that are frozen or belong to
	// another Set.
	ExtendOutsideRanges bool
	// ThawAfterSeal lets a migration's source Set unfreeze a range that it has promised to keep
	// frozen.
	ThawAfterSeal bool
	// SealWhileWaiting lets a migration chunk proceed before all AllocSvrs have released their keys
	// in it.
	SealWhileWaiting bool
	// ImportStalePart accepts late imports for an earlier migration chunk, or for a chunk that the
	// Set already serves.
	ImportStalePart bool
	// ActivateBeforeCommit lets a migration's target Set serve a chunk before the Set map assigns
	// the chunk to it.
	ActivateBeforeCommit bool
	// OverwriteFloors lets an imported record overwrite an existing record that has a higher
	// counter value.
	OverwriteFloors bool
	// KeepLeftovers makes an import keep the outdated reservation in a record that was left behind
	// by an earlier migration.
	KeepLeftovers bool
	// SettleLeftovers records gaps for keys that have already migrated to another Set.
	SettleLeftovers bool
	// ForgetVacated records gaps in a migrating range when a session ends, even if the session had
	// already released that range.
	ForgetVacated bool
	// SkipVacated fails to clear a lost session's reservations in a migrating range that the
	// session had already released.
	SkipVacated bool
	// ReopenKeepsFrozen lets a frozen migration chunk proceed after reopening the Set has increased
	// its counters, so that the target's copy is too low.
	ReopenKeepsFrozen bool
	// RaiseImports applies the target Set's restore margins to imported records.
	RaiseImports bool
	// ForgetUntouched lets migrated keys that have no record start at 1, instead of above the
	// source Set's restore margin.
	ForgetUntouched bool
	// SnapshotWithoutRequests leaves the request IDs of exact spaces out of snapshots.
	SnapshotWithoutRequests bool
}
