package httpapi

import (
	"maps"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/dispatch"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// settleTime is how long the newest samples stay hidden, to give all nodes time to record theirs.
const settleTime = 500 * time.Millisecond

// trafficPoint is the traffic of all nodes in one interval.
type trafficPoint struct {
	TimeMS   int64   `json:"time_ms"`
	Requests float64 `json:"requests_per_second"`
	Errors   float64 `json:"errors_per_second"`
	// P99MS is 0 if no request was timed.
	P99MS float64 `json:"p99_ms,omitempty"`

	Numbers     float64 `json:"numbers_per_second"`
	StoreWrites float64 `json:"store_writes_per_second"`
}

// mergeTraffic sums all nodes' samples into one point per interval, oldest first, going back by Retention.
func mergeTraffic(samples []*seqpb.TrafficSample, now time.Time) []trafficPoint {
	sums := map[int64]counts{}
	for _, s := range samples {
		if age := now.Sub(time.UnixMilli(s.EndMs)); age < settleTime || age > Retention {
			continue
		}
		c := sums[s.EndMs]
		c.requests += s.Requests
		c.errors += s.Errors
		c.Numbers += s.Numbers
		c.StoreWrites += s.StoreWrites
		for i, n := range s.Latency {
			c.latency[min(i, len(c.latency)-1)] += n
		}
		sums[s.EndMs] = c
	}
	points := []trafficPoint{}
	for _, end := range slices.Sorted(maps.Keys(sums)) {
		c := sums[end]
		points = append(points, trafficPoint{
			TimeMS: end, Requests: perSecond(c.requests), Errors: perSecond(c.errors), P99MS: float64(c.p99()) / float64(time.Millisecond),
			Numbers: perSecond(c.Numbers), StoreWrites: perSecond(c.StoreWrites),
		})
	}
	return points
}

func perSecond(n uint64) float64 { return float64(n) / Interval.Seconds() }

// p99 interpolates within a bucket, like Prometheus's histogram_quantile.
func (c *counts) p99() time.Duration {
	var timed uint64
	for _, n := range c.latency {
		timed += n
	}
	if timed == 0 {
		return 0
	}
	rank, lower := float64(timed)*99/100, time.Duration(0)
	for i, upper := range dispatch.LatencyBounds {
		n := float64(c.latency[i])
		if rank <= n {
			return lower + time.Duration(float64(upper-lower)*rank/n)
		}
		rank, lower = rank-n, upper
	}
	return lower
}
