// Package placement decides which AllocSvr should own each section (a group of keys). Plan is a
// pure function of the live sessions, the current owners, and each section's load.
//
// Plan assigns unowned sections immediately, and moves sections off nodes that are draining or
// stopping. Otherwise it balances the load with as few moves as possible. Balancing starts above
// one threshold and stops below a lower one. It limits concurrent moves, and skips recently moved
// sections. It avoids nodes that have failed repeatedly (see Flaps). A node with overdue heartbeats
// receives only sections that would otherwise be unserved.
//
// A section's load (its weight) is one, plus its key count and request rate in units of KeysPerUnit
// and RatePerUnit. An idle cluster is therefore balanced by section count, and a single busy key
// does not displace all other sections.
//
// A moved section's keys must be loaded again, so balancing waits longer if the busiest node has
// more keys. A node that has just joined does not wait. Adjacent sections go to different nodes,
// because a new cluster has keys only in the first sections.
//
// The package neither carries out moves nor remembers them. The caller passes in the moves that are
// still in progress.
package placement
