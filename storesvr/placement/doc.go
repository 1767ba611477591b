// Package placement decides which AllocSvr should own each section. Plan is a pure function of the
// live sessions, the current owners, and each section's load.
//
// Plan assigns unowned sections immediately, moves sections off draining and leaving nodes, and
// otherwise balances the load with as few moves as possible. Balancing starts only above a
// threshold and then continues down to a finer one. It moves a limited number of sections at a
// time, moves no section twice within its cool-down, and avoids nodes that were recently lost more
// than once (see Flaps). An owned section moves only to a node with recent heartbeats, unless its
// owner is leaving. An unowned section goes to such a node if there is one, and otherwise to a
// silent node.
//
// A section's weight estimates the cost of serving it: one, plus its keys and its rate in units of
// KeysPerUnit and RatePerUnit. An idle cluster is therefore balanced by section count, and a single
// busy key does not displace all other sections.
//
// A moved section is cold for a while, so an imbalance must persist for a time proportional to the
// most loaded node's keys (see worthBalancing). A node that has just joined does not wait. Adjacent
// sections go to different nodes (see strideOf), because a new cluster has keys only in the first
// sections.
//
// The package neither carries out moves nor remembers them. The caller passes in the moves that are
// still in progress.
package placement
