package dispatch

import (
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Series has the totals of one operation over one protocol since the node started.
type Series struct {
	Protocol, Operation string
	// Codes counts requests by seqpb.Code.
	Codes [codeCount]uint64
	// Buckets counts requests by latency; see LatencyBounds. It is not cumulative.
	Buckets [len(LatencyBounds) + 1]uint64
	// Seconds is the sum of the latencies.
	Seconds float64
}

// Snapshot returns totals per protocol and operation. Unused operations are omitted, except Alloc.
func (m *Metrics) Snapshot() (all []Series) {
	for p := range protocols {
		for _, op := range operations {
			s := Series{Protocol: protocols[p].name, Operation: op.name}
			for shard := range m.shards {
				c := &m.shards[shard][p][op.index]
				for i := range c.codes {
					s.Codes[i] += c.codes[i].Load()
				}
				for i := range c.buckets {
					s.Buckets[i] += c.buckets[i].Load()
				}
				s.Seconds += float64(c.nanos.Load()) / 1e9
			}
			if op == Alloc || s.Codes != [codeCount]uint64{} {
				all = append(all, s)
			}
		}
	}
	return all
}

var (
	requestsDesc = prometheus.NewDesc("seqsvr_requests_total",
		"Client requests by result. A batch counts once, with the code of its first failed key. A forwarded request also counts at the owner, as frames.",
		[]string{"protocol", "operation", "code"}, nil)
	durationDesc = prometheus.NewDesc("seqsvr_request_duration_seconds",
		"Time taken to serve a client request, including forwarding. For a stream, the time to its first message.",
		[]string{"protocol", "operation"}, nil)
	connectionsDesc = prometheus.NewDesc("seqsvr_connections",
		"Open connections on the client ports.", []string{"protocol"}, nil)
	inFlightDesc = prometheus.NewDesc("seqsvr_keys_in_flight",
		"Keys of large requests and of waiting requests. max_keys_in_flight applies to each of four classes, and this is their sum.", nil, nil)
	refusalsDesc = prometheus.NewDesc("seqsvr_overload_refusals_total",
		"Requests and handshakes that the node was too busy for. The classes are allocation, read, routes and handshake.",
		[]string{"class", "user"}, nil)
	queueDelayDesc = prometheus.NewDesc("seqsvr_queue_delay_seconds",
		"How long work waits for admission behind other work: the longest wait of each second, averaged over 10 seconds.",
		nil, nil)
)

func codeLabel(code seqpb.Code) string {
	return strings.ToLower(strings.TrimPrefix(code.String(), "CODE_"))
}

// Describe implements prometheus.Collector.
func (m *Metrics) Describe(out chan<- *prometheus.Desc) {
	out <- requestsDesc
	out <- durationDesc
	out <- connectionsDesc
	out <- inFlightDesc
	out <- refusalsDesc
	out <- queueDelayDesc
}

// Collect implements prometheus.Collector.
func (m *Metrics) Collect(out chan<- prometheus.Metric) {
	for _, s := range m.Snapshot() {
		for code, n := range s.Codes { // export zero counts too, or Prometheus's rate() would miss the first error
			out <- prometheus.MustNewConstMetric(requestsDesc, prometheus.CounterValue, float64(n), s.Protocol, s.Operation, codeLabel(seqpb.Code(code)))
		}
		var count uint64
		buckets := make(map[float64]uint64, len(LatencyBounds))
		for i, n := range s.Buckets {
			if count += n; i < len(LatencyBounds) {
				buckets[LatencyBounds[i].Seconds()] = count
			}
		}
		out <- prometheus.MustNewConstHistogram(durationDesc, count, s.Seconds, buckets, s.Protocol, s.Operation)
	}
	if p := m.pipeline.Load(); p != nil {
		out <- prometheus.MustNewConstMetric(inFlightDesc, prometheus.GaugeValue, float64(p.inFlight.total()))
		out <- prometheus.MustNewConstMetric(queueDelayDesc, prometheus.GaugeValue, p.Admission().Delay().Seconds())
		for by, n := range p.Admission().Refusals() {
			out <- prometheus.MustNewConstMetric(refusalsDesc, prometheus.CounterValue, float64(n), by.Class.String(), by.User)
		}
	}
	for p := range m.connections {
		if open := m.connections[p].Load(); open != nil {
			out <- prometheus.MustNewConstMetric(connectionsDesc, prometheus.GaugeValue, float64((*open)()), protocols[p].name)
		}
	}
}
