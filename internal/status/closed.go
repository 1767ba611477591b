package status

// FoundClosed is the stored reason of a Set bootstrapped with found_closed.
const FoundClosed = "it was bootstrapped with found_closed and waits for a restore"

// foundClosedV1 is the same reason as stored by d9bce59.
const foundClosedV1 = "it was founded closed, for a backup to be restored"

// AwaitsRestore reports whether a Set closed for this reason has no data of its own.
func AwaitsRestore(reason string) bool { return reason == FoundClosed || reason == foundClosedV1 }
