// Package leader decides who owns which section. It answers AllocSvrs and, while this
// node leads, keeps leases, assigns sections and moves them between AllocSvrs.
//
// Guarantees:
//   - A heartbeat is acknowledged only after leadership was verified following its
//     receipt, and never once the leader has decided that the lease ran out. Raft counts
//     answers that were under way already, hence RaftTimeout ≤ 2 margins
//     (docs/develop/decisions.md#lease-timing).
//   - A new leader acts only after it has applied all that was ever committed, and expires
//     no owner that it has not heard from before TTL + margin.
//   - It only proposes: the state machine may refuse.
//
// A reader starts at leader.go, then term.go (the loop of one leadership) and decide.go
// (what it decides, pure); session.go and batches.go are what AllocSvrs call.
//
// What it does not do: know of other Sets (package moves), or say who should own what
// (package placement).
package leader
