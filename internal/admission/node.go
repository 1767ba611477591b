package admission

import (
	"runtime"
	"time"
)

// Node holds the Gates of one node. It costs nothing while it is idle, and needs no closing.
type Node struct {
	// commits and reads admit the keys that need the stores. Each has its own window, so that neither
	// can fill the other's.
	commits, reads *Gate
	// Uploads admits the reading of large HTTP bodies.
	Uploads *Gate

	turns, sockets, handshakes, polls *Gate
	slowDown                          func()
	lag                               lagProbe
	dialers                           dialers
	history                           history
}

// NewNode returns the Gates of a node. Whenever work waits for the CPU, it calls slowDown, which must
// make the background work give way without blocking.
func NewNode(slowDown func()) *Node {
	n := &Node{slowDown: slowDown}
	gate := func(l Limits) *Gate {
		g := NewGate(l)
		g.history = &n.history
		return g
	}
	processors := runtime.GOMAXPROCS(0)
	n.commits, n.reads, n.Uploads = gate(storeLimits), gate(storeLimits), gate(Fixed(uploadsMax))
	n.commits.spare, n.reads.spare = gate(Fixed(spareKeys)), gate(Fixed(spareKeys))
	n.turns, n.handshakes = gate(Fixed(processors*turnCost)), gate(Fixed(processors))
	n.polls = gate(Fixed(processors))
	n.sockets = gate(Fixed(processors * socketTurns))
	return n
}

// Stores returns the Gate to the stores for a class of work.
func (n *Node) Stores(c Class) *Gate {
	if c == Allocation {
		return n.commits
	}
	return n.reads
}

// ShortOfCPU reports whether work is queueing for the CPU.
func (n *Node) ShortOfCPU() bool { return n.turns.Congested() || n.sockets.Congested() }

// Congested reports whether work of a class is queueing, so that its callers should watch their delay.
func (n *Node) Congested(c Class) bool { return n.ShortOfCPU() || n.Stores(c).Congested() }

// Abandoned records that a request has stopped waiting for a commit that it sent at the given time, and
// reports whether overload is the cause. Call it before the request leaves its room: the stores still have
// that work, so a window of the same size would give them ever more.
func (n *Node) Abandoned(sent time.Time) (overloaded bool) {
	busy := n.Congested(Allocation) || n.lag.read() > lagMax
	return busy && n.commits.abandoned(sent)
}
