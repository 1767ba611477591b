// Package storesvr implements a StoreSvr, one node of a Set's durable tier. It connects the tier's
// components, and starts and stops them in the right order; the rules themselves live in the
// subpackages. DESIGN.md describes what is durable and which component makes each decision.
//
// Guarantees:
//   - An acknowledged command was applied after a quorum had it on disk. An unknown outcome is
//     reported as unknown, never as a rejection.
//   - A node that cannot read or write its disk, or cannot decode an entry, stops participating and
//     reports the error through Failed. It never skips an entry.
//   - A stopping leader gives up leadership before it waits for its streams to end.
//
// Start reading at node.go. The subpackages, from the lowest layer up, are state (the effect of
// each command), disk, raftnode (the Raft group), leader and placement (section ownership), moves
// (migration of ranges between Sets), and admin (operator requests).
//
// The package does not open RPC connections itself; they are supplied through interfaces.
package storesvr
