// Package dispatch is the request pipeline shared by frames, gRPC, HTTP and Redis.
//
// A protocol begins a Request, decodes keys into its Items, runs it and encodes the results. The
// stages in between are the same for every protocol:
//
//	validate, authorize, charge quota, apply the cutover policy    admit.go
//	run on this node, or forward to the owner                      run.go, watch.go
//	record metrics                                                 metrics.go
//
// Guarantees:
//   - The caller's role is checked first, so validation errors reveal nothing to an unauthorized
//     caller.
//   - No backend sees a key that was not admitted.
//   - A key is forwarded only after a failure that allocated nothing. Forwarding uses frames, and
//     frames never forward, so a request takes at most one extra hop.
//   - Alloc and Current on warm local keys take no lock and allocate no memory.
package dispatch
