// Package sections is what this node owns: the sections that the leader gave it, each in an
// epoch, and the ranges that are its Set's.
//
// A Table belongs to one session. Its manager, one goroutine, compares what the leader wants
// (the last directive) with what there is, and opens sections, hands them back (release.go)
// and vacates ranges that leave for another Set (freeze.go). What a
// call asks of a key's section is in section.go, and what brings the key numbers in raise.go:
// it begins there, and ends in handback.go, release.go or freeze.go, and nowhere else.
//
// Guarantees:
//   - Only open sections and the Set's own ranges are served (Table.Serves). The store keeps
//     both too, and its word counts.
//   - Closing is one-way within an epoch. A hand-back leaves only after the closed mark is in
//     the arena and every caller that was inside has left, so what it says is exact.
//   - A key is forgotten only after its hand-back was acknowledged.
//   - A key is raised only while its section serves, and no further than a step beyond what
//     calls ask for (raise.go).
//   - The first numbers after a hole leave together with the hole (Table.TakeFirst).
//
// floors.go records the last numbers of quiet keys, and exact.go has what exact spaces need here.
//
// The lock of a section never leaves this package. It is held neither while waiting nor by
// callers whose keys have numbers.
package sections
