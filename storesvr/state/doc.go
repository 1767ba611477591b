// Package state is the stores' replicated state machine: Apply(state, command) → reply.
//
// It is pure: it uses no clock, randomness, I/O or goroutines. Every replica that applies the same
// commands in the same order holds the same state.
//
// Each key has two values, Floor and Bound. Every number up to Floor was issued or lies in a
// recorded gap. The numbers above it, up to Bound, are reserved and may have been issued. No higher
// number was.
//
// Stale commands are rejected in fence.go. An AllocSvr's batch must come from its current process,
// and be newer than its last applied batch. It must also own each section that it touches, under
// the current fencing token (epoch). Numbers are unique (G1) because of these checks, and because a
// reservation is durable before it is used. No clock is involved.
//
// A planned handover passes a section's reservations on to its next owner (parcels.go). After a
// loss, the next owner reserves numbers for all of the section's keys at once (grants.go).
//
// # Migration between Sets
//
// A Set changes a key only if it owns the key's range and has not frozen it for migration
// (admitKey). No two Sets do so at the same time:
//   - The target gains a range only through Activate, which requires that the newest known Set map
//     assigns the range to it. The source stores that map when it drops the range, so no older map
//     can give the range back.
//   - The map changes only through CommitPart. Before that, the source seals the chunk: it promises
//     not to serve the range unless AbortPart permanently rules out the commit.
//   - The map assigns an imported range to the target only if the chunk was committed. The target
//     therefore rejects Discard once it knows such a map. Otherwise it may discard a chunk that was
//     aborted or has ended, even if the directory has forgotten the migration.
//   - Chunk numbers are never reused, and each side remembers the highest that it has seen. Late
//     commands for an earlier chunk or an ended migration are rejected. Thaw and Discard leave a
//     tombstone, in case they overtake the chunk's first command.
//
// The target also learns of every number that was issued:
//   - An AllocSvr may have issued numbers that the records do not show yet. The seal therefore
//     waits until each AllocSvr that owned a section at the freeze has reported its final counters,
//     or has lost its session. A later owner can neither reserve numbers in the range nor
//     inherit any. A restarted AllocSvr knows from its shared memory whether it has reported.
//   - If a session ends before it reports, its reserved numbers are exported as gaps. If it ends
//     afterwards (Outgoing.Vacated), the records do not change, so their checksum stays valid.
//   - Once a session has reported, any different counter value from it is rejected (RefusedCur).
//     After the source drops the range, all reports are rejected (RefusedRange). If the range has
//     moved back, they change nothing (Record.Moved).
//   - An import keeps the record with the higher Floor. A record left behind in a former owner is
//     never higher, because that Set exported all that it knew and no longer changes the key. The
//     import clears any reservation in such a record, and the checksum comparison detects any that
//     remain.
//
// # Stale data
//
// A Set that was started from an old copy of its data stops serving as soon as an AllocSvr reveals
// the rollback. An operator reopens it with a margin that increases every counter past the numbers
// already issued (closed.go). The Set cannot know which ranges have migrated since the copy was
// made, so the operator must first ensure that no range has two owners.
//
// This package does not decide who should own a section (storesvr/placement) or when a lease has
// expired (internal/lease). It only records those decisions.
package state
