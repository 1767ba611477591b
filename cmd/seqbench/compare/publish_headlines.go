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
func productOf(s *systemResults) headline {
	switch {
	case s.Name == "counter-row":
		return headline{"counter row", "计数行"}
	case s.Name == "counter-shared":
		return headline{"shared statements", "合并语句"}
	case strings.HasPrefix(s.Name, "redis"):
		return headline{"Redis", "Redis"}
	}
	return headline{s.Title, s.Title}
}

// headlineOf takes one figure from each of the systems.
func (r *results) headlineOf(cell func(*systemResults) string, own string, peers ...string) headline {
	var english, translated []string
	for _, name := range peers {
		peer := r.system(name)
		if peer.Name == "" { // A trial may leave it out.
			continue
		}
		product := productOf(peer)
		english = append(english, product.English+" "+cell(peer))
		translated = append(translated, product.Chinese+" "+cell(peer))
	}
	first := cell(r.system(own)) + " | "
	return headline{first + strings.Join(english, "<br>"), chinese.Replace(first + strings.Join(translated, "<br>"))}
}

// Headlines returns the figures of the READMEs.
func (f *figures) Headlines() map[string]headline {
	rate := func(workload string) func(*systemResults) string {
		return func(s *systemResults) string { return measured(s.Medians[workload].PerSecond) }
	}
	stored := func(a application, l messageLoad) headline {
		return f.Messages.headlineOf(rate(messageCase(a, l)), "seqsvr-log", "counter-row", "counter-shared")
	}
	latency := func(s *systemResults) string {
		median := s.pacedLatency("chat-ids-paced", p50Of)
		if median == fellBehind || median == notMeasured {
			return median
		}
		return median + " ms"
	}
	undeclared := func(s *systemResults) string { return commas(s.killTotals().Undeclared) }
	outage := func(s *systemResults) string { return seconds(s.outage()) }
	return map[string]headline{
		"StoredChatMany": stored(manyServers, chatLoad),
		"StoredChat":     stored(fewServers, chatLoad),
		"StoredBusy":     stored(fewServers, busyLoad),
		"StoredQuiet":    stored(fewServers, quietLoad),
		"Undeclared":     f.Kills.headlineOf(undeclared, "seqsvr-exact", "redis-wait", "etcd"),
		"ExactFleet":     f.Fleet.headlineOf(rate("users-ids"), "seqsvr-exact", "redis-wait"),
		"Latency":        f.Cloud.headlineOf(latency, "seqsvr-exact", "redis-wait"),
		"Outage":         f.Kills.headlineOf(outage, "seqsvr-exact", "redis-wait", "etcd"),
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
