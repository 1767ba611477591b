// Package lease computes the deadlines on both sides of a session's lease: Book for the leader and
// Holder for the AllocSvr. It is pure logic. Callers pass in the time from a monotonic clock that
// includes system suspend, and the two sides never compare clocks.
//
// The holder's lease starts when it sent an acknowledged heartbeat, and is shortened by a margin.
// The leader's starts when it received that heartbeat. The holder therefore always stops first,
// provided that the clock rates differ by less than margin/ttl. A new leader gives every session
// ttl + margin from the start of its leadership, which outlasts any lease that its predecessor
// acknowledged.
//
// Leases guarantee the order of numbers. Uniqueness never depends on them.
//
// The package neither waits nor verifies leadership. The leader must verify it between receiving a
// heartbeat and acknowledging it.
package lease
