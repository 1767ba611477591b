// Package sections tracks what this node may serve: the sections that the leader assigned to it,
// each with an epoch, and the key ranges that belong to its Set.
//
// A Table belongs to one session. Its manager goroutine reconciles the local state with the
// leader's latest section assignment: it opens sections (load.go), releases them (release.go), and
// releases ranges that migrate to another Set (freeze.go). section.go has the per-call checks, and
// reservation.go reserves ranges for keys. Only key_release.go, release.go and freeze.go give
// unused numbers back to the stores.
//
// Guarantees:
//   - Only keys in open sections and in the Set's own ranges are served (Table.Serves). The stores
//     track both as well, and are authoritative.
//   - A closed section never reopens in the same epoch. A release is sent only after the close is
//     recorded in the arena and all allocations in progress have finished, so the released counter
//     is exact.
//   - A key is freed only after its release has been acknowledged.
//   - A range is reserved only while the key's section is serving, and extends at most one step
//     beyond what callers requested (reservation.go).
//   - The first numbers after a gap are returned together with the gap (Table.TakeFirst).
//
// takeover.go loads the keys of a lost owner, floors.go records the last numbers of idle keys, and
// exact.go supports exact spaces.
//
// A section's lock is private to this package. It is never held while waiting, and is not needed to
// issue numbers that are already reserved.
package sections
