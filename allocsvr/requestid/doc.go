// Package requestid remembers, for a while, which numbers a request got, so that a
// retry with the same request id gets the same numbers back.
//
// Guarantees:
//   - Within the window, the same (key, id) with the same n gets the same answer;
//     with another n it is refused (*MismatchError). A retry that races its original
//     waits for it.
//   - The record and the numbers are one step, also for a process that is killed
//     (arena.Note): after a resume a number taken is on record, or was never taken.
//   - Since is honest: all answers given from then on are remembered. Whatever makes
//     the window forget moves it forward first.
//
// Where it is: in pages of the arena, per section, 32 bytes a record; the index in
// front of them is ordinary memory and is rebuilt. A section's records live as long
// as its keys do: they are exported after the section was closed and its calls have
// ended, and are gone with arena.FreeSection or OpenSection.
//
// A page has records of one space. When the window is full (see capacity.go; or no
// room in the arena), the oldest page of records of any section and space is dropped,
// when a space is (SpaceOptions.EntriesMax), the oldest of that space; and Since moves
// past them, of that section and space. There is no bound for single keys: it would
// take a count for each. A new process and a next owner take over the latest Since of
// all spaces of a section, and the records of each.
//
// Records that fail their check are dropped with all of their section, which starts
// empty and says why in the log.
//
// A Window has no clock: now is Unix milliseconds from the caller. It does not know leases
// or routes; its caller checks those after any wait.
//
// # To the next owner
//
// In a planned move the records of a section go along: straight from the last owner to the
// next, beside the log.
//
// The last owner closes the section, so that its window is final, sends it (Carrier)
// and only then releases the section. The next owner keeps it (Stage) until it opens
// the section, which it does when the release has assigned it.
//
// Guarantees:
//   - A window is imported whole or not at all: all parts of one taking, each with
//     its checksum, at exactly the epoch that they were sent for. Otherwise the new
//     owner's window begins with it, and says so.
//   - A move waits for windows no longer than patience; then it goes on without. If
//     another next owner is planned meanwhile, they turn to that one. A next owner that
//     did not answer is left alone for a while.
//   - The last owner keeps a copy: if the next one is drained before the section gets
//     there, it may come back at the next epoch, which nobody served in between.
//   - What is kept is bounded (stageMax) and is forgotten after keepFor.
//   - Beside the window goes a list of the keys that the section has: a hint for the
//     next owner, which is used for nothing but to raise them ahead of their callers.
//   - Sections that have neither keys nor a window cost nothing.
//
// If the section ends elsewhere than planned, what was sent there is never used: the
// epoch at which it may be opened is another session's, and there is no second
// section at that epoch.
package requestid
