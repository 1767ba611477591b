// Package state is the stores' replicated state machine: Apply(state, command) → reply.
//
// It is pure: it uses no clock, randomness, I/O or goroutines. Every replica that applies the same
// commands in the same order holds the same state.
//
// For each key, every number ≤ Floor was issued or lies in a recorded gap, numbers in (Floor,
// Bound] may have been issued, and no number above Bound was. Floor == Bound means that no range is
// reserved.
//
// All fencing is in fence.go. An AllocSvr's command takes effect only if it comes from the
// session's current incarnation, has a batch sequence number above the last applied one, and names
// the current epoch of each section that it touches, which the session must own. Uniqueness (G1)
// depends on this fence and on the bound being durable before a number is issued, never on a clock.
//
// # Migration between Sets
//
// A Set acquires, reserves for or advances a key only if the key's position is in its Ranges and is
// not frozen (admitKey). No two Sets do so at the same time:
//   - The target gains a range only through Activate, which requires that the newest known map
//     assigns the range to it. A Set drops a range in the same command that gives it the map that
//     reassigns the range, so no older map can return the range to it.
//   - The map changes only through CommitPart, which follows the seal of the same chunk. From the
//     seal on, the source serves nothing in the range until AbortPart, which permanently rules out
//     CommitPart, or until another chunk moves the range back.
//   - While a chunk's records are being imported, the map assigns none of its range to the target
//     unless the chunk was committed. So the target may discard the records when told that the
//     chunk was aborted or has ended, and rejects Discard once it knows such a map. This also
//     covers an abandoned target that returns after its migration was forgotten, and whose
//     acknowledgment was never awaited.
//   - Chunk numbers are never reused, and each side remembers the highest that it has seen. A late
//     or repeated Freeze, Thaw, Seal, Import or Discard of an earlier chunk is rejected. That holds
//     even for a chunk that ended before its first command arrived, because Thaw and Discard leave
//     a tombstone. All commands of an ended migration (MovesEnded) are rejected.
//
// The target also learns of every number that was issued:
//   - A section's owner at the time of the freeze may know more than the stored record, so the seal
//     waits until each such owner has released the range or its session has ended. Reassigning a
//     section meanwhile changes nothing, because the next owner acquires no key in the range. A
//     resumed session is either still awaited, or has released the whole range, as its arena
//     records.
//   - If an awaited session ends, its reservations in the range become gaps when the records are
//     exported. That does not apply to a session that ends after releasing the range
//     (Outgoing.Vacated). Its records stay at their floors, so the checksum that was compared
//     remains valid.
//   - After a session has released the range, a key release from it that reports anything new is
//     rejected (RefusedCur), and once the range is dropped every release is rejected
//     (RefusedRange). A release that arrives after the range has moved back finds a record marked
//     Moved, and changes nothing.
//   - Imports merge records by taking the higher floor. A key's floor never decreases in whichever
//     Set owns it. Leftover copies in other Sets are no higher, because those Sets exported all
//     that they knew and settle ignores keys that they do not own. The epochs and bounds of such
//     copies are meaningless: a merge overwrites them, and the comparison before the seal detects
//     any that it missed.
//
// # Stale data
//
// A Set that was started from an old copy of its data closes as soon as any session knows more than
// the state does. When it is reopened with a restore margin, it continues above every number that
// it may have issued (closed.go). It cannot know which ranges it has gained or lost since the copy
// was made, so an operator must ensure that no range has two owners before reopening it.
//
// This package does not decide who should own a section (storesvr/placement) or when a lease has
// expired (internal/lease). It only records those decisions.
package state
