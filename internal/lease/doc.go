// Package lease computes when a session's lease ends, for the leader (type Book) and for the
// AllocSvr (type Holder). Callers pass in the time from a monotonic clock that includes system
// suspend. The two sides never compare clocks.
//
// The AllocSvr counts from when it sent an acknowledged heartbeat, and subtracts a margin. The
// leader counts from when it received that heartbeat. The AllocSvr therefore stops serving first,
// if the clock rates differ by less than margin/ttl. A new leader waits ttl + margin before it
// expires any session, so that all earlier leases have ended.
//
// Leases guarantee the order of numbers. Uniqueness never depends on them.
//
// The package does not verify leadership. The leader must do that between receiving a heartbeat and
// acknowledging it.
package lease
