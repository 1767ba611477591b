// Package disk keeps the durable tier's state in one bbolt file, off the path
// of the replies.
//
// Guarantees:
//   - state.db is always the exact state after some applied Raft entry: dirty
//     keys, the meta state and that entry's index are written in ONE bbolt
//     transaction, so a replay skips what is in the file and redoes the rest.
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
// with the next that does not. Dirty keys are bounded: past FlushKeys (to twice as many) a flush starts, later and larger if the
// last one took long, and past HardKeys applying waits for it.
//
// Flushes run beside replies, which wait for the same cores and the same disk, so
// they are small, the replicas of a group make them at different times, and each
// rests between slices of its work. None of that touches the first guarantee: what is
// flushed is one transaction however long its changes are collected in memory,
// and the applied index is in it. (Splitting a generation over transactions would
// not do: keys from after the index that the file names would be applied to again.)
//
// What damages a branch page of state.db while the store runs, such that the page leads to
// itself, ends the process, as bbolt follows it for ever; the next start then refuses the file.
//
// Below it: files reads and writes each file, raftlog is the log, snapshots the stream.
//
// What it does not do: decide what a command means (storesvr/state), or make
// anything durable before a reply — the Raft log does that.
package disk
