package dispatch

import (
	"sync/atomic"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/traffic"
	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// LatencyBounds are the upper bounds of the latency buckets. One more bucket has no bound.
var LatencyBounds = [...]time.Duration{
	10 * time.Microsecond, 25 * time.Microsecond, 50 * time.Microsecond,
	100 * time.Microsecond, 250 * time.Microsecond, 500 * time.Microsecond,
	time.Millisecond, 2500 * time.Microsecond, 5 * time.Millisecond,
	10 * time.Millisecond, 25 * time.Millisecond, 50 * time.Millisecond,
	100 * time.Millisecond, 250 * time.Millisecond, 500 * time.Millisecond,
	time.Second, 2500 * time.Millisecond, 5 * time.Second, 10 * time.Second,
}

const (
	codeCount = seqpb.Code_CODE_REQUEST_ID_EXPIRED + 1
	// The counters are split into shardCount shards to avoid cache-line contention between CPUs.
	shardCount = 8
)

// Metrics counts and times requests. Recording costs two clock readings and three atomic
// additions per batch of requests. A nil Metrics records nothing.
type Metrics struct {
	// Top receives samples of the keys, unless it is nil. Set it before the first request.
	Top *traffic.Sampler
	// Slow receives the slow requests, unless it is nil. Set it before the first request.
	Slow *traffic.SlowLog

	epoch       time.Time
	shards      [shardCount][len(protocols)][]counters
	connections [len(protocols)]atomic.Pointer[func() int]
	pipeline    atomic.Pointer[Pipeline]
}

type counters struct {
	nanos   atomic.Uint64
	codes   [codeCount]atomic.Uint64
	buckets [len(LatencyBounds) + 1]atomic.Uint64
}

// NewMetrics returns Metrics with all counters at zero.
func NewMetrics() *Metrics {
	m := &Metrics{epoch: time.Now()}
	for s := range m.shards {
		for p := range protocols {
			m.shards[s][p] = make([]counters, len(operations))
		}
	}
	return m
}

// Reject counts a request that was refused before it reached the pipeline. No latency is recorded.
// Reject does nothing if op is nil.
func (m *Metrics) Reject(p Protocol, op *Operation, login *access.Login, code seqpb.Code) {
	if m != nil && op != nil {
		m.shards[0][p][op.index].codes[code].Add(1)
		m.sampleRejection(op, login)
	}
}

// TrackConnections sets the source of a protocol's connection gauge.
func (m *Metrics) TrackConnections(p Protocol, open func() int) {
	if m != nil {
		m.connections[p].Store(&open)
	}
}

// RejectRPC is Reject for an endpoint of gRPC.
func (m *Metrics) RejectRPC(endpoint string, login *access.Login, code seqpb.Code) {
	m.Reject(GRPC, OperationOf(access.RPC, endpoint), login, code)
}

// TrackRPCConnections sets the sources of the gauges of the client port's two protocols.
func (m *Metrics) TrackRPCConnections(frames, grpc func() int) {
	m.TrackConnections(Frames, frames)
	m.TrackConnections(GRPC, grpc)
}

// tally holds the outcomes of requests that are timed together.
type tally struct {
	began    time.Duration // start time, relative to Metrics.epoch
	outcomes []outcome
	// A pooled Request tends to stay on one CPU, so keeping its shard fixed reduces contention.
	shard uint32
}

type outcome struct {
	op   *Operation
	code seqpb.Code
	n    uint64
}

var nextShard atomic.Uint32

func (t *tally) start(m *Metrics) {
	if m == nil {
		return
	}
	if t.shard == 0 {
		t.shard = nextShard.Add(1)
	}
	t.began = time.Since(m.epoch)
}

func (t *tally) add(op *Operation, err error) {
	code := seqpb.Code_CODE_OK
	if err != nil {
		if code = codeOf(err); code <= 0 || code >= codeCount { // a newer node may return a code unknown to this one
			code = seqpb.Code_CODE_UNKNOWN_RESULT
		}
	}
	for i := range t.outcomes {
		if o := &t.outcomes[i]; o.op == op && o.code == code {
			o.n++
			return
		}
	}
	t.outcomes = append(t.outcomes, outcome{op, code, 1})
}

// flush returns how long the requests took, or 0 if it has recorded none.
func (t *tally) flush(m *Metrics, p Protocol) time.Duration {
	outcomes := t.outcomes
	if t.outcomes = outcomes[:0]; m == nil || len(outcomes) == 0 {
		return 0
	}
	took, bucket := time.Since(m.epoch)-t.began, 0
	for bucket < len(LatencyBounds) && took > LatencyBounds[bucket] {
		bucket++
	}
	for _, o := range outcomes {
		c := &m.shards[t.shard%shardCount][p][o.op.index]
		c.codes[o.code].Add(o.n)
		c.buckets[bucket].Add(o.n)
		c.nanos.Add(o.n * uint64(took))
	}
	return took
}
