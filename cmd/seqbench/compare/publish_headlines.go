package main

import (
	"fmt"
	"strings"
)

const (
	withIDs    = ", with IDs"
	withoutIDs = ", without IDs"
)

// productOf names an alternative in the READMEs without its settings, which the performance page has.
func productOf(s *systemResults) string {
	if strings.HasPrefix(s.Name, "redis") {
		return "Redis"
	}
	return s.Title
}

// headlineOf returns a row of the READMEs' table, without its title: a figure of seqsvr, and the same figure of
// the alternatives that do the same work.
func (r *results) headlineOf(cell func(*systemResults) string, own string, peers ...string) string {
	var others []string
	for _, name := range peers {
		others = append(others, productOf(r.system(name))+" "+cell(r.system(name)))
	}
	return cell(r.system(own)) + " | " + strings.Join(others, "<br>")
}

// Headlines returns the figures of the READMEs. List here only leads that exceed the spread of their rounds.
func (f figures) Headlines() map[string]string {
	rate := func(s *systemResults) string { return measured(s.Medians["users"].PerSecond) }
	steady := func(s *systemResults) string { return measured(s.steadyRuns()[withIDs].FullRate) }
	outage := func(s *systemResults) string { return seconds(s.outage()) }
	return map[string]string{
		"Inboxes":       f["inboxes"].headlineOf(rate, "seqsvr", "redis-wait"),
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
