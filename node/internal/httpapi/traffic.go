package httpapi

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/traffic"
	"github.com/seqsvr/seqsvr/internal/health"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/router"
)

type trafficReply struct {
	TimeMS   int64          `json:"time_ms"`
	WindowMS int64          `json:"window_ms"`
	Points   []trafficPoint `json:"points"`
	// Missing lists the AllocSvrs that did not report their traffic.
	Missing []string `json:"missing"`
}

// trafficCache lets all open consoles share one round of requests.
type trafficCache struct {
	mu   sync.Mutex
	at   time.Time
	last *trafficReply
}

func (a *API) recentTraffic(w http.ResponseWriter, r *http.Request) error {
	// Other requests reuse this result, so keep collecting even if this caller disconnects.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), callTimeout)
	defer cancel()
	c, err := a.cfg.Client(ctx)
	if err != nil {
		return notAllocated(err)
	}
	cache := &a.traffic
	cache.mu.Lock()
	if time.Since(cache.at) > Interval/2 {
		cache.last = a.gatherTraffic(ctx, c.Routes())
		cache.at = time.Now()
	}
	reply := cache.last
	cache.mu.Unlock()
	return writeJSON(w, reply)
}

// gatherTraffic asks the AllocSvrs directly, so it works without a quorum.
func (a *API) gatherTraffic(ctx context.Context, routes *router.Table) *trafficReply {
	now := time.Now()
	reply := &trafficReply{TimeMS: now.UnixMilli(), WindowMS: Retention.Milliseconds(), Missing: []string{}}
	nodes := traffic.FindNodes(ctx, health.FromTable(routes), a.askStatus, false, traffic.StoresTimeout)
	for _, set := range nodes.UnknownSets {
		reply.Missing = append(reply.Missing, "Set "+set)
	}
	var samples []*seqpb.TrafficSample
	var mu sync.Mutex
	var asked sync.WaitGroup
	for addr, id := range nodes.Names {
		asked.Go(func() {
			rep, err := a.askStatus(ctx, addr, &seqpb.StatusRequest{Traffic: true})
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				reply.Missing = append(reply.Missing, id)
			}
			samples = append(samples, rep.GetTraffic()...)
		})
	}
	asked.Wait()
	slices.Sort(reply.Missing)
	reply.Points = mergeTraffic(samples, now)
	return reply
}
