package main

import (
	"cmp"
	"fmt"
	"strings"
)

// A headline is one figure of seqsvr beside the same figure of the peer that does the same work.
type headline struct{ Own, Peer string }

const (
	withIDs    = ", with IDs"
	withoutIDs = ", without IDs"
)

// headlineOf takes one figure from each of two systems.
func (r *results) headlineOf(own, peer string, cell func(*systemResults) string) headline {
	return headline{cell(r.system(own)), cell(r.system(peer))}
}

// Headlines returns the figures of the READMEs. The peer is Redis with WAIT where seqsvr waits for a
// replica, and for every failover. It is asynchronous Redis where seqsvr answers from memory.
func (f *figures) Headlines() map[string]headline {
	rate := func(workload string) func(*systemResults) string {
		return func(s *systemResults) string { return measured(s.Medians[workload].PerSecond) }
	}
	latency := func(s *systemResults) string {
		median := s.pacedLatency("chat-ids-paced", p50Of)
		if median == fellBehind || median == notMeasured {
			return median
		}
		return median + " ms"
	}
	push := func(s *systemResults) string { return figure(cmp.Or(s.Push, &pushResult{}).P50) + " ms" }
	outage := func(s *systemResults) string { return seconds(s.outage()) }
	return map[string]headline{
		"ExactFleet":     f.Fleet.headlineOf("seqsvr-exact", "redis-wait", rate("users-ids")),
		"Fleet":          f.Fleet.headlineOf("seqsvr", "redis-async", rate("users")),
		"Inboxes":        f.Inboxes.headlineOf("seqsvr", "redis-async", rate("users")),
		"Latency":        f.Cloud.headlineOf("seqsvr-exact", "redis-wait", latency),
		"Push":           f.Push.headlineOf("seqsvr-exact", "redis-wait", push),
		"ExactOutage":    f.Kills.headlineOf("seqsvr-exact", "redis-wait", outage),
		"OrdinaryOutage": f.Kills.headlineOf("seqsvr", "redis-wait", outage),
	}
}

// steadyRuns returns a system's runs of the steady workload, under withIDs and withoutIDs.
func (s *systemResults) steadyRuns() map[string]steadyResult {
	runs := map[string]steadyResult{}
	for _, run := range []*steadyResult{s.Steady, s.steadyOrZero().Baseline} {
		switch {
		case run == nil:
		case run.RequestIDs:
			runs[withIDs] = *run
		default:
			runs[withoutIDs] = *run
		}
	}
	return runs
}

func (s *systemResults) outage() float64 {
	return spreadOf(s.Kills, func(k killResult) float64 { return k.Outage }).median
}

func seconds(x float64) string { return fmt.Sprintf("%.2f s", x) }

// chinese translates the cells of a headline that have no figure.
var chinese = strings.NewReplacer(fellBehind, "未跟上速率", notMeasured, "未测量")
