package httpapi

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/dispatch"
	"github.com/seqsvr/seqsvr/allocsvr/traffic"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// This file keeps a few minutes of an AllocSvr's request metrics, and samples of its keys, for
// the console and seqctl top.

const (
	// Interval is the length of a sample. Samples end on multiples of it, so those of different nodes line up.
	Interval = 5 * time.Second
	// Retention is how long samples are kept.
	Retention = 5 * time.Minute
)

// Work counts the numbers that a node has issued, and the operations that the stores have committed for it.
type Work struct{ Numbers, StoreWrites uint64 }

type counts struct {
	Work
	requests, errors uint64
	latency          [len(dispatch.LatencyBounds) + 1]uint64
}

// TrafficRecorder samples request metrics in the background.
type TrafficRecorder struct {
	// Top is the sampler for the node's requests. The TrafficRecorder tells it when a sampling period ends.
	Top *traffic.Sampler

	// Close stops the sampling.
	Close func()

	mu      sync.Mutex
	last    counts
	samples []*seqpb.TrafficSample
}

// RecordTraffic starts a TrafficRecorder that periodically samples the given functions' cumulative counters.
func RecordTraffic(snapshot func() []dispatch.Series, work func() Work) *TrafficRecorder {
	r := &TrafficRecorder{Top: traffic.NewSampler(time.Now())}
	r.Close = notify.Background(context.Background(), func(ctx context.Context) {
		for notify.Pause(ctx, traffic.Period) {
			r.Top.Rotate(time.Now())
		}
	}, func(ctx context.Context) {
		for {
			end := time.Now().Truncate(Interval).Add(Interval)
			if !notify.Pause(ctx, time.Until(end)) {
				return
			}
			now := total(snapshot())
			now.Work = work()
			r.add(end, now)
		}
	})
	return r
}

// Samples returns the history, oldest first. The caller must not change the samples.
func (r *TrafficRecorder) Samples() []*seqpb.TrafficSample {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.samples)
}

func (r *TrafficRecorder) add(end time.Time, now counts) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := &seqpb.TrafficSample{EndMs: end.UnixMilli(), Requests: now.requests - r.last.requests, Errors: now.errors - r.last.errors}
	if now.Numbers >= r.last.Numbers { // A new session counts its numbers from 0.
		s.Numbers, s.StoreWrites = now.Numbers-r.last.Numbers, now.StoreWrites-r.last.StoreWrites
	}
	for i, n := range now.latency {
		s.Latency = append(s.Latency, n-r.last.latency[i])
	}
	if r.last, r.samples = now, append(r.samples, s); len(r.samples) > int(Retention/Interval) {
		r.samples = r.samples[1:]
	}
}

func total(all []dispatch.Series) (c counts) {
	for i := range all {
		for code, n := range all[i].Codes {
			c.requests += n
			if isError(all[i].Protocol, seqpb.Code(code)) {
				c.errors += n
			}
		}
		for bucket, n := range all[i].Buckets {
			c.latency[bucket] += n
		}
	}
	return c
}

// isError reports whether a result counts as an error. Redirects and busy replies to the SDK are
// not errors, because the SDK retries them.
func isError(protocol string, code seqpb.Code) bool {
	routine := code == seqpb.Code_CODE_NOT_OWNER || code == seqpb.Code_CODE_STALE_EPOCH || code == seqpb.Code_CODE_BUSY
	return code != seqpb.Code_CODE_OK && (protocol != "frames" || !routine)
}
