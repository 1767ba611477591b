package status

import (
	"strings"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Do not change the strings in this file: released versions store them and compare against them.

// UnknownAlloc starts the error message for an RPC that names an AllocSvr that is not in the Set.
const UnknownAlloc = "there is no allocsvr"

// IsUnknownAlloc reports whether r is the error for an unknown AllocSvr. It matches the message
// text, because that error has no code of its own.
func IsUnknownAlloc(r *seqpb.Refusal) bool {
	return r.GetCode() == seqpb.RefusalCode_REFUSAL_INVALID && strings.HasPrefix(r.GetMessage(), UnknownAlloc)
}

// FoundClosed is the reason that a Set gives for not serving if it was bootstrapped in place of one that may have
// lost its data.
const FoundClosed = "it was bootstrapped with found_closed and waits for a restore"

// foundClosedV1 is the text that version 0.2.0 stored instead of the FoundClosed constant.
const foundClosedV1 = "it was founded closed, for a backup to be restored"

// AwaitsRestore reports whether a Set is not serving because it is new and waits for a restore.
func AwaitsRestore(reason string) bool { return reason == FoundClosed || reason == foundClosedV1 }

const newerBackup = "its data was rolled back: there is a newer backup"

// NewerBackup formats the reason why a Set stops serving when a backup file is newer than its data.
func NewerBackup(node, file string) string { return newerBackup + ", " + file + " on " + node }

// HasNewerBackup reports whether a Set stopped serving because a backup is newer than its data.
func HasNewerBackup(reason string) bool { return strings.HasPrefix(reason, newerBackup) }

const staleRanges = "its data predates a migration"

// StaleRanges formats the reason why a Set stops serving when it claims keys that another Set owns.
func StaleRanges(keys, owner string) string {
	return staleRanges + ": it claims " + keys + ", which " + owner + " owns"
}

// HasStaleRanges reports whether a Set stopped serving because its data lacks a migration.
func HasStaleRanges(reason string) bool { return strings.HasPrefix(reason, staleRanges) }

// NeedsRestore reports whether a Set that stopped serving for the given reason should be restored
// from a backup rather than simply reopened.
func NeedsRestore(reason string) bool { return AwaitsRestore(reason) || HasNewerBackup(reason) }
