// Package storelink connects an AllocSvr to its stores. It provides the session with its lease, and
// the queue of operations.
//
// A Session registers or resumes, renews the lease, and passes the leader's decisions to a Handler.
// session.go has its API. machine.go is a pure state machine that turns events into actions, and
// loop.go executes those actions.
//
// A Session guarantees:
//   - The lease expires at the send time of the last acknowledged heartbeat, plus the TTL, minus
//     the margin. The send time is read before sending. Nothing else extends the lease, and losing
//     the session revokes it.
//   - An identity (session and incarnation) is used only after Handler.Welcomed has persisted it.
//   - A broken stream does not lose any section. The Session tries the next store immediately and
//     resumes. Only the leader can end a session.
//   - A Set below state.MinVersion gets no heartbeat, so the node gets no lease from it.
//   - Messages from an abandoned stream are ignored.
//
// A Queue collects operations into batches, sends them (sender.go, batch.go) and delivers each
// operation's result. It guarantees:
//   - Several batches of reservations and exact allocations may be in flight, because their order
//     does not matter. A batch with a release is sent only after all earlier batches have been
//     applied or can no longer be applied, and no batch follows until it has been applied.
//   - A batch whose outcome is unknown is retried with a higher sequence number. If the original
//     arrives later, the stores reject it.
//   - Item.Fill builds the operation anew for each attempt, so a retry never sends stale data.
//   - Item.Done is called exactly once for each accepted item, at the latest when the queue closes.
//   - The queue is bounded, and rejects excess items with ErrFull. Releases are always accepted,
//     because the number of keys held already bounds them.
//
// An item that a caller waits for is sent immediately, and the leader combines batches. Prefetches
// are collected until PrefetchDelay has passed, PrefetchKeys are queued, or Hurry is
// called. No caller waits for them yet, and 1,000 keys in one Raft entry cost little more than one.
// When callers share CPUs with the stores, 2,000 unbatched prefetches per second cut their
// throughput by two thirds.
//
// The package does not interpret operations, and knows nothing about sections or ownership.
package storelink
