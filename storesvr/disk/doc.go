// Package disk keeps a store's state in one bbolt file, which it writes in the background so that
// replies do not wait for it.
//
// Guarantees:
//   - state.db always holds the exact state after some applied Raft entry. A checkpoint writes
//     that entry's index and the metadata, and appends every changed key to a journal, in one bbolt
//     transaction. Log replay skips the entries that the file includes.
//   - Corruption never makes a key look unused, which would restart its counter at 1. Each entry of
//     state.db has a checksum over its value, its key and the next key, so a lost entry is
//     detected. Entries in free pages are outdated and are never accepted. The Raft log stores its
//     index range in one record, and keeps the checksum of each entry in memory. Opening a
//     directory verifies all files in full. On any mismatch the store fails with a
//     *files.CorruptError.
//   - Truncating the log never removes entries up to the last saved commit index.
//   - A snapshot is a point-in-time view, streamed in constant memory. A restored file is fully
//     verified before it replaces the old one, which stays in use until then.
//   - Each page of a key scan (a Cut) is also a point-in-time view. Neither snapshots nor scans
//     block writes.
//   - A directory is rejected, and never reset, if it belongs to another cluster, Set or node, has
//     an unknown format, or lacks a file. The error names the path, the found and expected values,
//     and the remedy. Formats of earlier releases are converted (subpackage upgrade).
//
// Changes reach the file in two steps. A checkpoint is small and frequent, and keeps the replay
// short. A flush merges the journal into the blocks. It rewrites most of the file, because names are
// hashed, so it is as rare as two limits allow: the memory of the unflushed changes (HardKeys), and
// the time that a start takes to read the journal (FlushKeys). Nothing else starts one. It runs in
// small transactions with pauses, and the replicas of a group flush at different times. Writes are
// throttled if it falls behind. DESIGN.md shows where a change is held until then, and gives the
// order of the locks.
//
// If a branch page of state.db is corrupted at run time so that it points to itself, bbolt follows
// the cycle until the process crashes. The next start then rejects the file.
//
// Subpackage format reads and writes the individual files, raftlog is the Raft log, and snapshots is
// the snapshot stream.
//
// This package does not interpret commands (see storesvr/state). The Raft log, not state.db, makes
// a write durable before it is acknowledged.
package disk
