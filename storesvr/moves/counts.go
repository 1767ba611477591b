package moves

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
)

// Counts holds a Service's counters since the process started.
type Counts struct {
	// Exported and Imported count records, including retries.
	Exported, Imported atomic.Uint64
	// Parts and PartsAborted count the migration chunks that this node has completed and aborted as
	// the coordinator.
	Parts, PartsAborted atomic.Uint64
	// Frozen is a histogram of how long each migration chunk's keys were unavailable, in seconds.
	Frozen prometheus.Histogram
}

func newCounts() Counts {
	return Counts{Frozen: prometheus.NewHistogram(prometheus.HistogramOpts{
		Name: "seqsvr_store_move_frozen_seconds", Help: "Freeze duration of the migration chunks that this node coordinated.",
		Buckets: []float64{0.005, 0.01, 0.02, 0.03, 0.05, 0.075, 0.1, 0.2, 0.5, 1, 3},
	})}
}

// Counts returns the live counters.
func (svc *Service) Counts() *Counts { return &svc.counts }
