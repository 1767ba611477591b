// Package sets implements the Set map, which assigns key ranges to Sets.
//
// Ranges consist of positions. A key's position is its uid, or a hash for names and large uids. In
// a valid Map, each position belongs to exactly one Set or is marked unassigned. Two Sets must
// never share a position, because neither could detect that the other issues numbers for the same
// key.
//
// A Range includes its last position, because an exclusive end of 2^64 would overflow. In the text
// form for operators, LO-HI, the end is exclusive.
//
// The Directory holds the map and the migrations of ranges between Sets. A migration (Move)
// proceeds in chunks (Part), each of which is either committed or aborted, irreversibly. Package
// storesvr/state explains how the Sets use that decision so that a key never has two owners.
//
// The package does no I/O. Its callers decide when to commit a chunk, and store and publish the
// map.
package sets
