// Package check verifies a history against the guarantees G1–G5.
//
// For each key, it sorts the clients' results by number and checks that:
//   - G1: no two allocations overlap.
//   - G2: the order of the numbers, including reads, is consistent with real time.
//   - G3: every number that no client received is in a declared gap, or may have been consumed by
//     an operation with an unknown outcome.
//   - G4: no gap is larger than the preceding faults allow.
//   - G5: the key was not unavailable for longer than allowed.
//
// In the spaces of History.Exact, the numbers of each key must also be exactly 1..n.
//
// The checker has no false positives: a correct cluster cannot produce what it reports. If the
// history includes the recorded gaps (History.Gaps), it finds every violation that clients can
// observe, with one exception. Whether operations with unknown outcomes and many different counts
// can account exactly for the missing numbers is a subset-sum problem. The search is bounded; past
// the bound the numbers are accepted and counted in Report.Unproven.
//
// Request IDs are assumed not to expire, so a history should be shorter than the retention time of
// the deduplication cache.
//
// A check takes O(n log n) time in the number of operations.
package check
