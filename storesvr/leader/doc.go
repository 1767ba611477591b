// Package leader decides which AllocSvr owns each section. It serves the AllocSvrs' requests and,
// while this node is the Raft leader, tracks leases, assigns sections and hands them over between
// AllocSvrs.
//
// Guarantees:
//   - A heartbeat is acknowledged only if leadership was verified after the heartbeat arrived, and
//     never after the leader has decided that the lease expired. Raft's verification also counts
//     responses that were already in flight, so RaftTimeout must not exceed two lease margins
//     (docs/develop/decisions.md#lease-timing).
//   - A new leader acts only after it has applied every committed entry. It waits for the lease TTL
//     plus the margin before it expires an owner that it has not heard from.
//   - The leader only proposes commands; the state machine may reject them.
//
// Start reading at leader.go, then term.go (the main loop of one term) and decide.go (the decision
// logic, without I/O). AllocSvrs call into session.go and batches.go.
//
// Other Sets are handled by package moves, and the placement policy by package placement.
package leader
