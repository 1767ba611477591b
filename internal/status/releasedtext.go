package status

import (
	"strings"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Released binaries store, send or match the texts in this file, so the texts must not change.

// UnknownAlloc starts the error message for an RPC that names an AllocSvr that is not in the Set.
const UnknownAlloc = "there is no allocsvr"

// IsUnknownAlloc reports whether r is the error for an unknown AllocSvr. It matches the message
// text, because that error has no code of its own.
func IsUnknownAlloc(r *seqpb.Refusal) bool {
	return r.GetCode() == seqpb.RefusalCode_REFUSAL_INVALID && strings.HasPrefix(r.GetMessage(), UnknownAlloc)
}

// FoundClosed is the status text of a Set that was created with the found_closed setting. Such a
// Set serves nothing until it is restored or reopened.
const FoundClosed = "it was bootstrapped with found_closed and waits for a restore"

// foundClosedV1 is the wording of FoundClosed in data written by version 0.2.0.
const foundClosedV1 = "it was founded closed, for a backup to be restored"

// AwaitsRestore reports whether a Set's status text says that the Set was created empty and is
// waiting to be restored from a backup.
func AwaitsRestore(reason string) bool { return reason == FoundClosed || reason == foundClosedV1 }

const newerBackup = "its data was rolled back: there is a newer backup"

// NewerBackup returns the status text of a Set that stopped serving because its leader found a
// backup that is newer than the Set's data.
func NewerBackup(node, file string) string { return newerBackup + ", " + file + " on " + node }

// HasNewerBackup reports whether a Set's status text says that a backup is newer than its data.
func HasNewerBackup(reason string) bool { return strings.HasPrefix(reason, newerBackup) }

// NeedsRestore reports whether a Set that stopped serving for the given reason should be restored
// from a backup rather than simply reopened.
func NeedsRestore(reason string) bool { return AwaitsRestore(reason) || HasNewerBackup(reason) }
