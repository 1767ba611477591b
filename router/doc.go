// Package router implements the route table, which maps a key to its Set, section and owner.
//
// Guarantees:
//   - A Table is immutable and valid: every section's owner is a listed node, and the Set map
//     assigns no position to two Sets.
//   - Merge never reverts any part of a table to an older version. It never applies a delta that
//     omits changes the table has not seen; it returns a GapError instead, and the caller requests
//     the whole table.
//   - Any sequence of deltas that leads from one version to another, in any order and with any
//     duplicates, yields the same table as a full fetch.
//   - A Hub has no queue: a slow watcher skips to the newest table.
//   - A cache file is either loaded and validated as a whole, or rejected.
//
// The Set map has a version that increases by one with each change of the map. Each Set also has
// its own version, the Raft index of the last change that is visible to clients. Versions of
// different Sets, or of a Set and the map, are never compared.
//
// A route is a hint. A stale route causes a redirect but never a wrong number, because the owner
// checks the epoch and the lease itself. The package therefore does not synchronize with the
// owners, and it does no network I/O. Messages from the network are not trusted: ParseDelta rejects
// an invalid message as a whole.
package router
