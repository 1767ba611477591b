package main

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
)

// A headline is one figure of seqsvr beside those of all other systems that were measured, the best first.
type headline struct{ Own, Peers string }

// A metric is a figure of a system, which is 0 if it has none. The note follows the system's title.
type metric struct {
	note string
	of   func(*systemResults) float64
}

const (
	withIDs    = ", with IDs"
	withoutIDs = ", without IDs"
)

// headlineOf compares the first metric of one system with all metrics of its peers.
func (r *results) headlineOf(own string, lowerIsBetter bool, format func(float64) string, metrics ...metric) headline {
	type entry struct {
		value float64
		title string
	}
	var peers []entry
	for _, s := range r.Systems {
		for _, m := range metrics {
			if v := m.of(s); v != 0 && !s.isSeqsvr() {
				peers = append(peers, entry{v, s.Title + m.note})
			}
		}
	}
	slices.SortStableFunc(peers, func(a, b entry) int { return cmp.Compare(a.value, b.value) })
	if !lowerIsBetter {
		slices.Reverse(peers)
	}
	var lines []string
	for _, p := range peers {
		lines = append(lines, format(p.value)+": "+p.title)
	}
	return headline{format(metrics[0].of(r.system(own))), cmp.Or(strings.Join(lines, "<br>"), notMeasured)}
}

// Headlines returns the figures of the READMEs.
func (f *figures) Headlines() map[string]headline {
	rate := func(workload string) metric {
		return metric{of: func(s *systemResults) float64 { return s.Medians[workload].PerSecond }}
	}
	latency := func(note, workload string) metric {
		return metric{note, func(s *systemResults) float64 {
			if s.pacedLatency(workload, p50Of) == fellBehind {
				return math.Inf(1)
			}
			return s.Medians[workload].P50
		}}
	}
	full := func(note string) metric {
		return metric{note, func(s *systemResults) float64 { return s.steadyRuns()[note].FullRate }}
	}
	outage := metric{of: (*systemResults).outage}
	push := metric{of: func(s *systemResults) float64 { return cmp.Or(s.Push, &pushResult{}).P50 }}
	return map[string]headline{
		"Push":           f.Push.headlineOf("seqsvr-exact", true, milliseconds, push),
		"Inboxes":        f.Inboxes.headlineOf("seqsvr", false, measured, rate("users")),
		"Fleet":          f.Fleet.headlineOf("seqsvr", false, measured, rate("users")),
		"ExactFleet":     f.Fleet.headlineOf("seqsvr-exact", false, measured, rate("users")),
		"Conversations":  f.Conversations.headlineOf("seqsvr-exact", false, measured, full(withIDs), full(withoutIDs)),
		"Latency":        f.Cloud.headlineOf("seqsvr-exact", true, milliseconds, latency(withIDs, "chat-ids-paced"), latency(withoutIDs, "chat-paced")),
		"ExactOutage":    f.Kills.headlineOf("seqsvr-exact", true, seconds, outage),
		"OrdinaryOutage": f.Kills.headlineOf("seqsvr", true, seconds, outage),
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

func milliseconds(x float64) string {
	if math.IsInf(x, 1) {
		return fellBehind
	}
	return figure(x) + " ms"
}

// chinese translates the peers of a headline.
var chinese = strings.NewReplacer(
	withIDs, "，带请求 ID", withoutIDs, "，不带请求 ID", ", 2 replicas", "，2 个副本", ", WAIT", "，WAIT", ", async", "，异步",
	", 1 standby", "，1 个备库", "segments", "号段", fellBehind, "未跟上速率", ": ", "：",
)
