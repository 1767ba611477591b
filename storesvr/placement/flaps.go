package placement

import (
	"maps"
	"time"

	"github.com/seqsvr/seqsvr/internal/backoff"
)

const (
	// holdOffFirst is how long a node gets no sections after its lease expires for the second time
	// within flapPeriod. The time doubles with each further expiry, up to holdOffMax.
	holdOffFirst = 10 * time.Second
	holdOffMax   = 5 * time.Minute
	flapPeriod   = 10 * time.Minute
)

// Flaps tracks recently lost nodes, so that a flapping node does not make sections move back and
// forth. A loss is an expired lease; a planned stop does not count. The first loss has no penalty,
// so a node that crashed once can receive sections immediately.
type Flaps struct{ nodes map[string]flap }

type flap struct {
	losses int
	last   time.Duration
}

// Lost records that a node's lease expired at the given time.
func (f *Flaps) Lost(node string, now time.Duration) {
	if f.nodes == nil {
		f.nodes = map[string]flap{}
	}
	maps.DeleteFunc(f.nodes, func(_ string, n flap) bool { return now-n.last > flapPeriod })
	f.nodes[node] = flap{losses: f.nodes[node].losses + 1, last: now}
}

// HoldOff reports whether the node has failed so often recently that sections should go to other
// nodes if possible.
func (f *Flaps) HoldOff(node string, now time.Duration) bool {
	n := f.nodes[node]
	if n.losses < 2 {
		return false
	}
	wait := backoff.Policy{First: holdOffFirst, Longest: holdOffMax}.Ceiling(n.losses - 2)
	return now < n.last+wait
}
