// Package dispatch is the request pipeline shared by the frames, gRPC, HTTP and Redis protocols.
//
// A protocol handler begins a Request, decodes keys into its Items, runs it and encodes the
// results. Running a request has the same stages for every protocol:
//
//   - admit.go validates and authorizes it, charges its quota and checks for a Redis cutover.
//   - overload.go makes it wait for the CPU and the stores, or refuses it if that takes too long.
//   - inflight.go refuses its keys if the node has too many in flight.
//   - run.go and watch.go execute it on this node, or forward each key to its owner.
//   - jumps.go limits and audits advances.
//   - metrics.go records the outcome, sample.go samples the keys, and timing.go reports a slow request.
//
// Guarantees:
//   - The caller's role is checked first, so validation errors reveal nothing to an unauthorized
//     caller.
//   - No backend sees a key that has not passed the checks in admit.go.
//   - A key is forwarded only after a failure that allocated nothing. Forwarding uses the frames
//     protocol, whose requests are never forwarded, so a request takes at most one extra hop.
//   - Alloc and Current on cached local keys allocate no memory. They take a lock only if they are
//     sampled, which is rare under load.
package dispatch
