package status

import (
	"strings"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Released binaries store, send or match the texts in this file, so the texts must not change.

// UnknownAlloc is the prefix of the error message for an RPC that names an AllocSvr outside the
// leader's Set.
const UnknownAlloc = "there is no allocsvr"

// IsUnknownAlloc reports whether r rejects an RPC for naming an unknown AllocSvr. That error has no
// code of its own, so the message is matched.
func IsUnknownAlloc(r *seqpb.Refusal) bool {
	return r.GetCode() == seqpb.RefusalCode_REFUSAL_INVALID && strings.HasPrefix(r.GetMessage(), UnknownAlloc)
}

// FoundClosed is the stored reason why a Set bootstrapped with found_closed is not serving.
const FoundClosed = "it was bootstrapped with found_closed and waits for a restore"

// foundClosedV1 is the text that version 0.2.0 stores for FoundClosed.
const foundClosedV1 = "it was founded closed, for a backup to be restored"

// AwaitsRestore reports whether the reason why a Set is not serving is that it was bootstrapped
// empty, to be restored from a backup.
func AwaitsRestore(reason string) bool { return reason == FoundClosed || reason == foundClosedV1 }

const newerBackup = "its data was rolled back: there is a newer backup"

// NewerBackup returns the stored reason why a Set is not serving when its leader has found a backup
// that is newer than the Set's data.
func NewerBackup(node, file string) string { return newerBackup + ", " + file + " on " + node }

// HasNewerBackup reports whether a reason for closing a Set was produced by NewerBackup.
func HasNewerBackup(reason string) bool { return strings.HasPrefix(reason, newerBackup) }

// NeedsRestore reports whether a Set that stopped serving for the given reason should be restored
// from a backup rather than simply reopened.
func NeedsRestore(reason string) bool { return AwaitsRestore(reason) || HasNewerBackup(reason) }
