// Package disk keeps a store's state in one bbolt file, which it writes in the background so that
// replies do not wait for it.
//
// Guarantees:
//   - state.db always holds the exact state after some applied Raft entry. One bbolt transaction
//     writes that entry's index, the meta state and every dirty key, either into the key's block or
//     into the journal. Log replay skips the entries that the file includes.
//   - Corruption never makes a key look unused, which would restart its counter at 1. Each entry of
//     state.db has a checksum over its value, its key and the next key, so every read proves either
//     presence or absence. An entry is valid only in a page that its bucket uses, because free
//     pages still hold older entries. The Raft log records its index range in one record, and keeps
//     the checksum of each entry in memory. Opening a directory reads both files in full. On any
//     mismatch the store fails with a *files.CorruptError.
//   - The log is never truncated below the commit index that was known when it was last written.
//   - A snapshot is a point-in-time view, streamed in constant memory. A restored file is fully
//     verified before it replaces the old one, which stays in use until then.
//   - A Cut is a page of a point-in-time view of both memory and file. Neither snapshots nor cuts
//     block writes.
//   - A directory that belongs to another cluster, Set or node, has an unknown format, or lacks a
//     file is rejected. The error names the path, the found and expected values, and the remedy.
//     Such a directory is never reset. Formats of earlier releases are converted
//     (internal/upgrade).
//
// Reads check the active generation, then the frozen generations from newest to oldest, then the
// file. Only the apply goroutine writes to the active generation. A generation that was frozen for
// a reader may end in the middle of an entry, so it is flushed together with the next generation
// that ends at an entry boundary. A flush starts at between FlushKeys and twice that many dirty
// keys, and applying is throttled to keep the dirty keys within HardKeys.
//
// A flush of scattered keys rewrites much of the file. To bound its memory use and its effect on
// latency, it merges the journal into the blocks in small transactions, and the replicas of a group
// flush at different times.
//
// If a branch page of state.db is corrupted at run time so that it points to itself, bbolt follows
// the cycle until the process crashes. The next start then rejects the file.
//
// Subpackage files reads and writes the individual files, raftlog is the Raft log, and snapshots is
// the snapshot stream.
//
// This package does not interpret commands (see storesvr/state). Durability before a reply comes
// from the Raft log.
package disk
