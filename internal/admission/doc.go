// Package admission keeps nodes and SDKs at their full rate when they are offered more.
//
// All limits share one mechanism, the gate. It lets a limited number of keys be in flight, and makes
// further work wait in a fair queue. Work that can no longer finish in time is refused before it starts.
//
//   - queue.go decides who goes next, and who is refused.
//   - fixed.go has the gates with a fixed limit.
//   - StoreWindow adapts a node's limit to the delay of its stores, by the rule in storelimit.go.
//   - ClientWindow adapts an SDK's limit to the nodes' reports, by the rule in clientlimit.go.
//   - budget.go limits what an SDK sends besides first attempts.
//   - pacer.go makes a snapshot give way while the CPU is short.
//   - node.go, cpu.go, sockets.go and handshake.go are the limits of a node; overload.go reports on them.
//
// The queue, the two rules, the budget and the pacer are pure: they are told the time.
//
// Raft, leases and the pushes of watches pass no gate, so they wait only for the little work that
// has been admitted. A stall, a slow disk and a distant node are no overload, and refuse nothing.
//
// Two kinds of limit therefore lie elsewhere. The fixed counts of keys and waiters bound memory during a
// stall, and a Throttle cuts long jobs, which must not be refused, into pieces.
package admission
