package state

// Bugs disables individual safety mechanisms of the stores, so that fault-injection tests can prove
// that they would detect the resulting failure. It must be zero outside tests, because each flag
// allows duplicate numbers or unrecorded gaps.
type Bugs struct {
	// AckBeforeCommit replies to a batch without waiting for a quorum.
	AckBeforeCommit bool
	// CountUnwrittenEntries lets Raft count a follower's acknowledgment before the leader has written
	// the same entries.
	CountUnwrittenEntries bool
	// SkipVerifyLeader acknowledges heartbeats and answers reads without asking a quorum.
	SkipVerifyLeader bool
	// CountLateReplies confirms leadership with replies to requests from before the check began.
	CountLateReplies bool
	// QueueVerifyLeader makes each leadership check wait, without a limit, for Raft's own check and for
	// the one before it.
	QueueVerifyLeader bool
	// SkipLeaderWait lets a new leader immediately expire the sessions that it has not heard from.
	SkipLeaderWait bool
	// SkipSeal injects a bug: migrating keys go to the target Set before the source Set has
	// promised to stop serving them.
	SkipSeal bool
	// ThawSealed makes a migration's source Set resume serving keys after a timeout, even if the
	// directory may have reassigned them.
	ThawSealed bool

	// SkipEpochFence accepts ops for sections that the sender no longer owns.
	SkipEpochFence bool
	// SkipIncarnationFence accepts batches from an earlier incarnation of the session.
	SkipIncarnationFence bool
	// SkipBatchFence accepts delayed duplicates of batches.
	SkipBatchFence bool
	// ReuseEpoch assigns a section to its next owner without increasing the epoch.
	ReuseEpoch bool
	// IgnoreCleanMark treats a section's previous owner as crashed, even after an orderly handover.
	IgnoreCleanMark bool

	// HidePendingLoss leaves a lost reservation out of a key's gaps until it has been recorded.
	HidePendingLoss bool

	// ReserveWhileClosed lets a Set reserve numbers while it is closed.
	ReserveWhileClosed bool
	// CloseKeepsSessions keeps sessions alive when a Set closes.
	CloseKeepsSessions bool
	// ForgetMargin reopens a restored Set without adding the restore margin to its
	// counters.
	ForgetMargin bool
	// ReuseBootstrapID gives a Set the same bootstrap ID and secret each time that it is bootstrapped.
	ReuseBootstrapID bool
	// BootstrapAlone bootstraps a Set from an empty directory without waiting for the other initial
	// members.
	BootstrapAlone bool
	// TrustOldStore ignores evidence from an AllocSvr that the stores were rolled back.
	TrustOldStore bool
	// TrustOldArena lets an AllocSvr resume its session from an outdated copy of its shared-memory
	// file.
	TrustOldArena bool
	// AdvanceLowers injects a bug: OpAdvance can decrease a counter.
	AdvanceLowers bool
	// ForgetLongLease assumes that a new lease duration also applies to the leases already granted.
	ForgetLongLease bool

	// ReserveOutsideRanges injects a bug: a Set changes keys that are migrating or belong to another
	// Set.
	ReserveOutsideRanges bool
	// ThawAfterSeal injects a bug: the source Set of a migration can resume serving keys while they
	// are being reassigned to the target Set.
	ThawAfterSeal bool
	// SealWhileWaiting lets a migration proceed while AllocSvrs may still be serving the migrating
	// keys.
	SealWhileWaiting bool
	// ImportStalePart accepts late imports for an earlier migration chunk, or for a chunk that the
	// Set already serves.
	ImportStalePart bool
	// ActivateBeforeCommit injects a bug: the target Set of a migration serves the keys before it
	// owns them.
	ActivateBeforeCommit bool
	// OverwriteFloors lets an imported record overwrite an existing record that has a higher
	// counter value.
	OverwriteFloors bool
	// KeepLeftovers injects a bug: when a key migrates back to a Set, the Set keeps the numbers
	// that it had reserved for the key before.
	KeepLeftovers bool
	// SettleLeftovers injects a bug: after an AllocSvr crashes, a Set records gaps even for keys
	// that it no longer owns.
	SettleLeftovers bool
	// ForgetVacated injects a bug: after an AllocSvr crashes during a migration, the Set records
	// gaps even for keys whose last issued number it knows.
	ForgetVacated bool
	// SkipVacated injects a bug: after an AllocSvr crashes during a migration, the Set fails to
	// release numbers that it knows were reserved but never issued.
	SkipVacated bool
	// ReopenKeepsFrozen lets a migration continue after its source Set is restored. The target
	// Set's copy of the counters then lacks the restore margin.
	ReopenKeepsFrozen bool
	// AddMarginToImports injects a bug: a Set that was once restored from a backup adds that restore's
	// margin to counters that migrate in later.
	AddMarginToImports bool
	// ForgetUntouched injects a bug: a migration does not tell the target Set the value at which
	// new counters must start after a restore.
	ForgetUntouched bool
	// TrustOwnRanges never compares a Set's ranges with the directory's map.
	TrustOwnRanges bool
	// IgnoreRecoveries lets a store run on after it has learned of a later recovery of its Set.
	IgnoreRecoveries bool
	// AgeByWallClock ages request IDs by the wall clocks of the leaders that write to a Set.
	AgeByWallClock bool
	// ImportAtOldAge makes migrated request IDs as old as the target Set's last round.
	ImportAtOldAge bool
	// ForgetEvictions treats a generated request ID that was evicted as a new one.
	ForgetEvictions bool
	// SnapshotWithoutRequests leaves the request IDs of exact spaces out of snapshots.
	SnapshotWithoutRequests bool
	// ForgetInheritance declares no gaps for the reservations that a lost owner had inherited.
	ForgetInheritance bool
	// PackFrozenKeys leaves the keys of a migrating range in parcels.
	PackFrozenKeys bool
	// AcceptOutdatedParcel lets an owner accept a parcel from which keys were released after it had
	// fetched them.
	AcceptOutdatedParcel bool
	// DropGrants ends a takeover without storing its reservations in the records.
	DropGrants bool
	// DropAnySpace drops a space although AllocSvrs or other Sets may still issue its numbers.
	DropAnySpace bool
}
