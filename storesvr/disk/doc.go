// Package disk keeps a store's state in one bbolt file, which it writes in the background so that
// replies do not wait for it.
//
// Guarantees:
//   - state.db always holds the exact state after some applied Raft entry. One bbolt transaction
//     writes that entry's index, the metadata and every changed key. Each key goes either to its
//     final place or to a journal. Log replay skips the entries that the file includes.
//   - Corruption never makes a key look unused, which would restart its counter at 1. Each entry of
//     state.db has a checksum over its value, its key and the next key, so a lost entry is
//     detected. Entries in free pages are outdated and are never accepted. The Raft log stores its
//     index range in one record, and keeps the checksum of each entry in memory. Opening a
//     directory verifies both files in full. On any mismatch the store fails with a
//     *files.CorruptError.
//   - Truncating the log never removes entries up to the last saved commit index.
//   - A snapshot is a point-in-time view, streamed in constant memory. A restored file is fully
//     verified before it replaces the old one, which stays in use until then.
//   - Each page of a key scan (a Cut) is also a point-in-time view. Neither snapshots nor scans
//     block writes.
//   - A directory is rejected, and never reset, if it belongs to another cluster, Set or node, has
//     an unknown format, or lacks a file. The error names the path, the found and expected values,
//     and the remedy. Formats of earlier releases are converted (internal/upgrade).
//
// Unflushed changes are held in memory in change sets (generations). Only the goroutine that
// applies Raft entries writes to the newest set; older sets are immutable. A read checks the sets
// from newest to oldest, and then the file. Opening a view starts a new set, possibly in the middle
// of a Raft entry. A flush therefore includes sets only up to the end of a complete entry. A flush
// starts when the number of changed keys reaches a threshold between FlushKeys and 2*FlushKeys.
// Writes are throttled to keep that number within HardKeys.
//
// A flush of scattered keys rewrites much of the file. To bound its memory use and its effect on
// latency, it moves keys out of the journal in small transactions, and the replicas of a group
// flush at different times.
//
// If a branch page of state.db is corrupted at run time so that it points to itself, bbolt follows
// the cycle until the process crashes. The next start then rejects the file.
//
// Subpackage files reads and writes the individual files, raftlog is the Raft log, and snapshots is
// the snapshot stream.
//
// This package does not interpret commands (see storesvr/state). The Raft log, not state.db, makes
// a write durable before it is acknowledged.
package disk
