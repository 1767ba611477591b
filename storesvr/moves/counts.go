package moves

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
)

// Counts are what a Service has done since its start.
type Counts struct {
	// Exported and Imported records, repetitions included.
	Exported, Imported atomic.Uint64
	// Parts that this node has driven to their end.
	Parts, PartsAborted atomic.Uint64
	// Frozen is how long parts were, in seconds.
	Frozen prometheus.Histogram
}

func newCounts() Counts {
	return Counts{Frozen: prometheus.NewHistogram(prometheus.HistogramOpts{
		Name: "seqsvr_store_move_frozen_seconds", Help: "Freeze duration of the migration chunks that this node coordinated.",
		Buckets: []float64{0.005, 0.01, 0.02, 0.03, 0.05, 0.075, 0.1, 0.2, 0.5, 1, 3},
	})}
}

// Counts goes on counting.
func (svc *Service) Counts() *Counts { return &svc.counts }
