// Package allocsvr implements the AllocSvr, the server that issues sequence numbers. It starts the
// server's components and connects them to the stores (leader.go), to RPC (service.go) and to
// in-process callers (local.go). DESIGN.md follows a request through the components.
//
// The subpackages document their own guarantees: issue (allocation), sections (ownership), evict
// (eviction), requestid (deduplication), storelink (session, lease and batching) and arena
// (counters). In addition:
//   - A key with no calls waiting has at most one reservation's worth of unused numbers. This
//     limits how many numbers a machine loss can skip.
//   - Requests that arrive during startup wait until the node is ready, but only during the first
//     second after the process starts.
//
// The package does not assign sections to nodes, grant leases or store anything durably.
package allocsvr
