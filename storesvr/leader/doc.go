// Package leader decides which AllocSvr owns each section, and serves the AllocSvrs' requests.
// While this node is the Raft leader, it tracks leases, assigns sections and hands them over.
//
// Guarantees:
//   - The leader renews a lease only after confirming that it is still the leader, and never after
//     deciding to expire that lease. The confirmation can be stale by one election timeout, so that
//     timeout must not exceed twice the lease's safety margin
//     (docs/develop/decisions.md#lease-timing).
//   - A new leader acts only after it has applied every committed entry. It waits a full lease
//     duration plus the safety margin before it expires an AllocSvr that it has not heard from.
//   - The leader only proposes commands; the state machine may reject them.
//
// Start reading at leader.go, then term.go (the main loop) and decide.go (the decision logic,
// without I/O). AllocSvrs call into session.go and batches.go. Package placement has the balancing
// policy.
package leader
