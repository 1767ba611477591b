package main

import (
	"fmt"
	"strings"
)

const (
	withIDs    = ", with IDs"
	withoutIDs = ", without IDs"
)

// A headline is a row of the READMEs' table, without its title: a figure of seqsvr, and the same figure of
// the alternatives that do the same work.
type headline struct{ English, Chinese string }

// productOf names an alternative in the READMEs without its settings, which the performance page has.
func productOf(s *systemResults) string {
	if strings.HasPrefix(s.Name, "redis") {
		return "Redis"
	}
	return s.Title
}

// headlineOf takes one figure from each of the systems.
func (r *results) headlineOf(cell func(*systemResults) string, own string, peers ...string) headline {
	var others []string
	for _, name := range peers {
		others = append(others, productOf(r.system(name))+" "+cell(r.system(name)))
	}
	english := cell(r.system(own)) + " | " + strings.Join(others, "<br>")
	return headline{english, chinese.Replace(english)}
}

// Headlines returns the figures of the READMEs.
func (f figures) Headlines() map[string]headline {
	rate := func(workload string) func(*systemResults) string {
		return func(s *systemResults) string { return measured(s.Medians[workload].PerSecond) }
	}
	tail := func(s *systemResults) string {
		latency := s.pacedLatency("users-paced", p999Of)
		if latency == fellBehind || latency == notMeasured {
			return latency
		}
		return latency + " ms"
	}
	steady := func(s *systemResults) string { return measured(s.steadyRuns()[withIDs].FullRate) }
	outage := func(s *systemResults) string { return seconds(s.outage()) }
	return map[string]headline{
		"Inboxes":       f["inboxes"].headlineOf(rate("users"), "seqsvr", "redis-wait"),
		"InboxTail":     f["inboxes"].headlineOf(tail, "seqsvr", "redis-wait"),
		"InboxFleet":    f["fleet"].headlineOf(rate("users"), "seqsvr", "redis-wait"),
		"Conversations": f["conversations"].headlineOf(steady, "seqsvr-exact", "redis-wait"),
		"Outage":        f["kills"].headlineOf(outage, "seqsvr-exact", "redis-wait", "etcd"),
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

// killTotals sums the wrong numbers of all kills.
func (s *systemResults) killTotals() (total killResult) {
	for _, k := range s.Kills {
		total.Repeated += k.Repeated
		total.Skipped += k.Skipped
		total.Undeclared += k.Undeclared
	}
	return total
}

func seconds(x float64) string { return fmt.Sprintf("%.2f s", x) }

// chinese translates the cells of a headline that have no figure.
var chinese = strings.NewReplacer(fellBehind, "未跟上速率", notMeasured, "未测量")
