package telemetry

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/seqsvr/seqsvr/client"
)

// Metrics returns a hook that times the calls. It also counts those that the SDK refuses by itself, which
// no node ever sees.
func Metrics(registry prometheus.Registerer) func(context.Context, client.CallEvent) {
	histogram := func(name, help string, labels ...string) *prometheus.HistogramVec {
		opts := prometheus.HistogramOpts{Name: name, Help: help, Buckets: prometheus.ExponentialBuckets(0.0005, 4, 8)}
		return promauto.With(registry).NewHistogramVec(opts, labels)
	}
	calls := histogram("seqsvr_client_call_seconds", "Time of a whole call.", "operation", "outcome")
	queued := histogram("seqsvr_client_queued_seconds", "Time that a call waited in the client.", "operation")
	atNode := histogram("seqsvr_client_node_seconds", "Time that the node reported for a slow call.", "node")
	return func(_ context.Context, e client.CallEvent) {
		calls.WithLabelValues(e.Operation, outcome(e.Err)).Observe(e.Duration.Seconds())
		queued.WithLabelValues(e.Operation).Observe(e.Queued.Seconds())
		if e.NodeTime > 0 {
			atNode.WithLabelValues(e.Node).Observe(e.NodeTime.Seconds())
		}
	}
}
