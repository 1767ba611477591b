// Package raftnode runs a store's member of its Set's Raft group. It proposes commands, verifies
// leadership, and provides read access to the applied state.
//
// No other package calls hashicorp/raft, apart from the four subpackages that adapt it: guard
// enforces assumptions that the library does not check, raftnet connects the stores, durable
// provides persistent storage, and zaplog adapts its logging. Package logwriter decides when the log
// is written.
//
// Guarantees:
//   - A result from Propose means that a quorum has the command on disk and this node has applied
//     it. An unknown outcome is reported as an UnknownOutcomeError, never as a rejection.
//   - A node that cannot read or write its disk, or cannot decode an entry, stops participating and
//     reports the failure through Failed. It never skips an entry.
//   - A Set is bootstrapped only once, and only when all initial members report that they have no
//     data (bootstrap.go).
//   - A node that has an empty directory, or that a peer identifies as a stale replica, does not
//     vote until it has caught up with a leader (package guard, host.go).
//   - Installing a leader's snapshot never rolls back committed state. An older snapshot is
//     rejected, and only uncommitted log entries are discarded.
//
// This package does not interpret commands (see storesvr/state) or perform the leader's duties (see
// package leader).
package raftnode
