package status

import "strings"

// FoundClosed is the stored reason of a Set bootstrapped with found_closed.
const FoundClosed = "it was bootstrapped with found_closed and waits for a restore"

// foundClosedV1 is the same reason as stored by d9bce59.
const foundClosedV1 = "it was founded closed, for a backup to be restored"

// AwaitsRestore reports whether a Set closed for this reason has no data of its own.
func AwaitsRestore(reason string) bool { return reason == FoundClosed || reason == foundClosedV1 }

const newerBackup = "its data was rolled back: there is a newer backup"

// NewerBackup is the stored reason of a Set whose leader has a backup that is ahead of its data.
func NewerBackup(node, file string) string { return newerBackup + ", " + file + " on " + node }

// HasNewerBackup reports whether a Set was closed for that reason.
func HasNewerBackup(reason string) bool { return strings.HasPrefix(reason, newerBackup) }

// NeedsRestore reports whether a Set closed for this reason should be restored rather than reopened.
func NeedsRestore(reason string) bool { return AwaitsRestore(reason) || HasNewerBackup(reason) }
