package status

import (
	"strings"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Released binaries store, send or match the texts in this file, so the texts must not change.

// UnknownAlloc begins the refusal of an RPC about an AllocSvr that is not in the leader's Set.
const UnknownAlloc = "there is no allocsvr"

// IsUnknownAlloc reports whether r is that refusal, which has no code of its own.
func IsUnknownAlloc(r *seqpb.Refusal) bool {
	return r.GetCode() == seqpb.RefusalCode_REFUSAL_INVALID && strings.HasPrefix(r.GetMessage(), UnknownAlloc)
}

// FoundClosed is the stored reason of a Set bootstrapped with found_closed.
const FoundClosed = "it was bootstrapped with found_closed and waits for a restore"

// foundClosedV1 is the text that version 0.2.0 stores for FoundClosed.
const foundClosedV1 = "it was founded closed, for a backup to be restored"

// AwaitsRestore reports whether a Set closed for this reason has no data of its own.
func AwaitsRestore(reason string) bool { return reason == FoundClosed || reason == foundClosedV1 }

const newerBackup = "its data was rolled back: there is a newer backup"

// NewerBackup is the stored reason of a Set whose leader has a backup that is ahead of its data.
func NewerBackup(node, file string) string { return newerBackup + ", " + file + " on " + node }

// HasNewerBackup reports whether a reason for closing a Set was produced by NewerBackup.
func HasNewerBackup(reason string) bool { return strings.HasPrefix(reason, newerBackup) }

// NeedsRestore reports whether a Set closed for this reason should be restored rather than reopened.
func NeedsRestore(reason string) bool { return AwaitsRestore(reason) || HasNewerBackup(reason) }
