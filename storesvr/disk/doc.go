// Package disk keeps the durable tier's state in one bbolt file, off the path
// of the replies.
//
// Guarantees:
//   - state.db is always the exact state after some applied Raft entry: one bbolt
//     transaction writes that entry's index, the meta state and every dirty key, into
//     its block or into the journal. A replay skips what is in the file and redoes the rest.
//   - A damaged byte never reads as "unused", which would mean "start at 1". Each entry
//     of state.db has a checksum of itself, its key and the key after it, so that what is
//     there and what is not are both proven whenever they are read. It counts only in a page
//     that its bucket uses, as free pages still have older entries. The Raft log says in one
//     record which entries it has, and knows the checksum of each while it runs. Opening reads
//     both files whole. What does not match is never used: the store fails (*files.CorruptError), it
//     does not guess.
//   - Committed entries are not cut off the log's end, as far as was known when it was last written.
//   - A snapshot is a view of one moment, streamed with flat memory. A restore
//     is verified whole before it replaces the old file; until then the old state stands.
//   - A Cut is a page of one moment too, memory and file alike. Neither holds anything up.
//   - A directory of another cluster, Set or node, of an unknown format, or with a
//     part missing is refused with an error that names path, found, want and remedy.
//     Nothing is ever reset. Formats of earlier releases are converted (internal/upgrade).
//
// Invariants: reads look at the active generation, then the frozen ones from
// new to old, then the file. Only the apply goroutine writes to the active
// generation. One that was frozen for a reader may end within an entry, and is written together
// with the next that does not. Dirty keys are bounded: past FlushKeys (to twice as many) a flush starts,
// and applying slows to its pace so that they stay within HardKeys.
//
// A flush of scattered keys rewrites much of the file. To bound its memory and its
// effect on replies, it merges the journal into the blocks in small transactions, and
// the replicas of a group flush at different times.
//
// What damages a branch page of state.db while the store runs, such that the page leads to
// itself, ends the process, as bbolt follows it for ever; the next start then refuses the file.
//
// Below it: files reads and writes each file, raftlog is the log, snapshots the stream.
//
// What it does not do: decide what a command means (storesvr/state), or make
// anything durable before a reply — the Raft log does that.
package disk
