// Package allocsvr is the serving tier, which issues sequence numbers. It starts the components of
// an AllocSvr and connects them to the store leader (leader.go), to RPC (service.go) and to
// in-process callers (local.go). DESIGN.md follows a request through the components.
//
// The subpackages document their own guarantees: issue (allocation), sections (ownership), evict
// (eviction), requestid (deduplication), storelink (session, lease and batching) and arena
// (counters). In addition:
//   - Once every call on a key has been answered, its bound is at most one maximum step above its
//     last number. This limits the gap that a machine loss can cause. While a call waits, the
//     numbers that it requested may be reserved as well.
//   - Requests that arrive during startup wait until the node serves (Server.awaitServing), but no
//     later than one second after the process started.
//
// The package does not place sections, grant leases or store anything durably.
package allocsvr
