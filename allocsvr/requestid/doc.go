// Package requestid implements the deduplication cache (Window). The cache remembers the numbers
// that recent requests received, so that a retry with the same request ID gets the same numbers.
//
// Guarantees:
//
//   - Within the retention period, a request with the same key, ID and count gets the same numbers.
//     With a different count it fails with a *MismatchError. A retry that races with the original
//     request waits for it.
//   - Issuing the numbers and storing the record are atomic, even if the process is killed
//     (arena.Note). After a restart, a number was either issued and recorded, or not issued.
//   - All responses from Since onward are in the cache. Since is advanced before any record is
//     dropped.
//
// Records take 32 bytes each and are stored per section in arena pages. Their index is on the Go
// heap and is rebuilt after a restart. A section's records have the same lifetime as its keys: they
// are exported after the section is closed and its calls have ended, and arena.FreeSection and
// OpenSection discard them.
//
// Each page holds records of one space. When the cache (see capacity.go) or the arena is full, the
// oldest page of any section and space is evicted. When a space reaches SpaceOptions.EntriesMax,
// the oldest page of that space is evicted. Either way, Since advances past the evicted records for
// their section and space. There is no per-key limit, which would need a count for every key. A
// restarted process or a new owner keeps the records of all spaces, but uses the latest Since of
// any space for the whole section.
//
// If a record fails its checksum, its section's cache is discarded and the reason is logged.
//
// The caller passes the time, which it takes from Window.Now (see time.go). A Window knows nothing of
// leases or routes, which the caller must check again after any wait.
//
// # Handover
//
// In a planned handover, the old owner sends a section's records directly to the new owner,
// bypassing the Raft log. It closes the section so that the cache is final, sends the cache
// (Carrier), and only then releases the section. The new owner holds the cache (Stage) until the
// section is assigned to it and opened.
//
// Guarantees:
//
//   - A cache is imported completely or not at all. All chunks must come from one export and pass
//     their checksums, and the section must open at exactly the epoch for which they were sent.
//     Otherwise the new owner starts with an empty cache, and Since reflects that.
//   - A handover waits at most transferTimeout for its caches, and then proceeds without them. If
//     the planned owner changes in the meantime, the transfer is redirected. A new owner that did
//     not respond is skipped for peerCooldown.
//   - The old owner keeps a copy. If the new owner is drained before it receives the section, the
//     section may return at the next epoch without having been served elsewhere.
//   - Staged caches are limited to stageMax bytes and expire after keepFor.
//   - Nothing is sent for a section that has no cache.
//
// If the section is assigned to another node than planned, the planned node never uses its copy,
// because the copy's epoch belongs to the other node's session and is never assigned again.
package requestid
