package tcp

import (
	"sync/atomic"
	"time"
)

// roundTripsPerStep is the length of the longest step of connecting. A tunnel needs one round trip each for TCP, for
// TLS and for its request.
const roundTripsPerStep = 3

// Allowance is the time that a client adds to its limits for connecting, which are chosen for a fast network. The
// limits are short so that a dead node costs little, and they must therefore grow only for a reason. A nil Allowance
// adds nothing.
type Allowance struct {
	granted atomic.Int64
	// roundTrip is the shortest round trip that the client has seen, or 0. A longer one may be due to a busy node.
	roundTrip atomic.Int64
}

// Grant sets the time that the caller allows in addition, whatever the speed of the network.
func (a *Allowance) Grant(extra time.Duration) { a.granted.Store(int64(extra)) }

// Observe records how long a node took to answer a message.
func (a *Allowance) Observe(roundTrip time.Duration) {
	for a != nil {
		shortest := a.roundTrip.Load()
		if (shortest != 0 && shortest <= int64(roundTrip)) || a.roundTrip.CompareAndSwap(shortest, int64(roundTrip)) {
			return
		}
	}
}

// Extend returns a limit with the allowance added.
func (a *Allowance) Extend(limit time.Duration) time.Duration {
	if a == nil {
		return limit
	}
	return limit + time.Duration(max(a.granted.Load(), roundTripsPerStep*a.roundTrip.Load()))
}
