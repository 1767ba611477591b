// Package leader decides which AllocSvr owns each section. It serves the AllocSvrs' requests. While
// this node is the Raft leader, it also tracks leases, assigns sections and hands them over between
// AllocSvrs.
//
// Guarantees:
//   - The leader acknowledges a heartbeat only if it has verified its leadership since the
//     heartbeat arrived, and has not decided to expire the lease. Raft may verify leadership with
//     responses that were sent before the heartbeat arrived. RaftTimeout must therefore be at most
//     twice the lease's safety margin (docs/develop/decisions.md#lease-timing).
//   - A new leader acts only after it has applied every committed entry. It waits for the lease TTL
//     plus the margin before it expires an owner that it has not heard from.
//   - The leader only proposes commands; the state machine may reject them.
//
// Start reading at leader.go, then term.go (the main loop of one term) and decide.go (the decision
// logic, without I/O). AllocSvrs call into session.go and batches.go.
//
// Package moves communicates with other Sets, and package placement has the placement policy.
package leader
