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
	// SkipSeal commits a migration chunk while its source Set may still resume serving the keys.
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

	// ExtendWhileClosed lets a Set reserve numbers while it is out of service.
	ExtendWhileClosed bool
	// CloseKeepsSessions keeps sessions alive when a Set is taken out of service.
	CloseKeepsSessions bool
	// ForgetRaise returns a restored Set to service without adding the safety margin to its
	// counters.
	ForgetRaise bool
	// ReuseFounding gives a Set the same bootstrap ID and secret each time that it is bootstrapped.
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

	// ExtendOutsideRanges allows changes to keys that are being migrated or belong to another Set.
	ExtendOutsideRanges bool
	// ThawAfterSeal lets a migration's source Set break its promise not to resume serving the
	// migrating keys.
	ThawAfterSeal bool
	// SealWhileWaiting lets a migration proceed while AllocSvrs may still be serving the migrating
	// keys.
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
	// KeepLeftovers makes a Set keep a key's obsolete range reservation when the key migrates back
	// to that Set.
	KeepLeftovers bool
	// SettleLeftovers makes the cleanup after an AllocSvr crash record gaps for keys that have
	// already migrated to another Set.
	SettleLeftovers bool
	// ForgetVacated records gaps for a crashed AllocSvr's migrating keys, even if the AllocSvr had
	// reported their final values.
	ForgetVacated bool
	// SkipVacated makes the cleanup after an AllocSvr crash skip the migrating keys whose final
	// values the AllocSvr had reported. Their obsolete reservations then remain.
	SkipVacated bool
	// ReopenKeepsFrozen lets a migration continue after its source Set is restored. The target
	// Set's copy of the counters then lacks the restore's safety margin.
	ReopenKeepsFrozen bool
	// RaiseImports adds the safety margins of the target Set's past restores to migrated counters,
	// which do not need them.
	RaiseImports bool
	// ForgetUntouched makes a migration ignore the source Set's starting value for unused keys,
	// which a restore may have increased.
	ForgetUntouched bool
	// SnapshotWithoutRequests leaves the request IDs of exact spaces out of snapshots.
	SnapshotWithoutRequests bool
}
