// Package sets implements the Set map, which records the Set that owns each position of each space.
//
// A Map that has passed Validate assigns every position of every space to exactly one Set, or
// declares it unassigned. No version assigns a position to two Sets, because fencing inside a Set
// cannot detect that another Set serves the same key.
//
// Ranges are stored as [Lo, Last] with Last inclusive, because the positions of a name space use
// all 64 bits and an exclusive end of 2^64 fits no integer type. The text form for operators is
// LO-HI, with HI exclusive.
//
// The Directory holds the map and its migrations ("moves" in identifiers). A migration proceeds in
// chunks ("parts"). For each chunk, CommitPart and AbortPart are mutually exclusive and final; see
// parts.go. Package storesvr/state implements how the source and target Sets act on that decision,
// and explains why no key ever has two owners.
//
// The package does no I/O. It does not decide when a chunk is committed, and it does not store or
// publish the map.
package sets
