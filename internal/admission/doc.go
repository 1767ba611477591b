// Package admission keeps nodes and SDKs at their full rate when they are offered more.
//
// There is one mechanism, the Gate. It lets a limited number of keys be in flight, and makes further
// work wait in a fair queue. Work that can no longer finish in time is refused before it starts.
//
//   - window.go adapts a Gate's limit to the measured delay.
//   - queue.go decides who goes next, and who is refused.
//   - budget.go limits what an SDK sends besides first attempts.
//   - pacer.go makes a snapshot give way while the CPU is short.
//   - node.go, cpu.go, sockets.go and handshake.go are the Gates of a node; overload.go reports on them.
//
// The first four are pure: they are told the time. limits.go has all constants.
//
// Raft, leases and the pushes of watches pass no Gate, so they wait only for the little work that
// has been admitted. A stall, a slow disk and a distant node are no overload, and refuse nothing.
//
// Two kinds of limit therefore lie elsewhere. The fixed counts of keys and waiters bound memory during a
// stall, and package bulk cuts long jobs, which must not be refused, into pieces.
package admission
