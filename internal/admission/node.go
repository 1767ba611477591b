package admission

import (
	"runtime"
	"time"
)

// Node holds the limits of one node. It costs nothing while it is idle, and needs no closing.
type Node struct {
	// commits and reads admit the keys that need the stores. Each has its own window, so that neither
	// can fill the other's.
	commits, reads *StoreWindow
	// Uploads admits the reading of large HTTP bodies.
	Uploads *Gate
	// turns admits requests to the CPU.
	turns *Gate

	sockets, handshakes, polls *Gate

	slowDown func()
	lag      lagProbe
	dialers  dialers
	history  history
}

// NewNode returns the limits of a node. Whenever work waits for the CPU, it calls slowDown, which must
// make the background work give way without blocking.
func NewNode(slowDown func()) *Node {
	n := &Node{slowDown: slowDown}
	h, processors := &n.history, runtime.GOMAXPROCS(0)
	n.commits, n.reads = newStoreWindow(n), newStoreWindow(n)
	n.Uploads, n.turns = newFixedGate(uploadsMax, h), newFixedGate(processors*turnCost, h)
	n.handshakes, n.polls = newFixedGate(processors, h), newFixedGate(processors, h)
	n.sockets = newFixedGate(processors*socketTurns, h)
	return n
}

// Stores returns the window to the stores for a class of work.
func (n *Node) Stores(c Class) *StoreWindow {
	if c == Allocation {
		return n.commits
	}
	return n.reads
}

// ShortOfCPU reports whether work is queueing for the CPU.
func (n *Node) ShortOfCPU() bool { return n.turns.hasQueued() || n.sockets.hasQueued() }

// WaitsForCPU reports whether work is in a queue for the CPU at this moment. ShortOfCPU outlasts that.
func (n *Node) WaitsForCPU() bool { return n.turns.crowded.Load() || n.sockets.crowded.Load() }

// Congested reports whether work of a class is queueing, so that its callers should watch their delay.
func (n *Node) Congested(c Class) bool { return n.ShortOfCPU() || n.Stores(c).hasQueued() }

// Abandoned records that a request has stopped waiting for a commit that it sent at the given time, and
// reports whether overload is the cause. Call it before the request leaves its room: the stores still have
// that work, so a window of the same size would give them ever more.
func (n *Node) Abandoned(sent time.Time) (overloaded bool) {
	busy := n.Congested(Allocation) || n.lag.read() > lagMax
	return busy && n.commits.abandoned(sent)
}
