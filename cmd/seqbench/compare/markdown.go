package main

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
)

const notMeasured = "not measured"

func (r *results) markdown() string {
	var b strings.Builder
	b.WriteString("# Comparison\n\n")
	if !r.Complete {
		b.WriteString("**This run is incomplete.**\n\n")
		for _, p := range r.Problems {
			fmt.Fprintf(&b, "    %s\n\n", p)
		}
	}
	fmt.Fprintf(&b, "%s CPU: %s.\n", r.method(), r.CPU)
	if len(r.Workloads) > 0 {
		r.metricTable(&b, "Numbers per second", rateOf)
		r.metricTable(&b, "Median latency (ms)", p50Of)
		r.metricTable(&b, "p99 latency (ms)", p99Of)
		r.metricTable(&b, "p99.9 latency (ms)", p999Of)
		r.metricTable(&b, "Server CPU time per number (µs)", cpuOf)
		r.operationsTable(&b)
	}
	if slices.ContainsFunc(r.Systems, func(s *systemResults) bool { return len(s.Kills) > 0 }) {
		fmt.Fprintf(&b, "\n## Killing the serving node\n\n%s calls/s on %d names. Counts are totals over all kills.\n\n", commas(killRate), killKeys)
		b.WriteString(r.KillTable())
	}
	if slices.ContainsFunc(r.Systems, func(s *systemResults) bool { return s.Push != nil }) {
		fmt.Fprintf(&b, "\n## Push\n\nAll users are watched, and %s of them change each second.\n\n%s\n", commas(pushRate), r.PushTable())
	}
	if len(r.withSurge()) > 0 {
		fmt.Fprintf(&b, "\n## Surge\n\nNumbers per second, at multiples of the capacity.\n\n%s\n", r.SurgeTable())
	}
	if r.hasMessages() {
		r.messageTables(&b)
	}
	if r.SteadyNames > 0 {
		fmt.Fprintf(&b, "\n## Steady state\n\nOne run with %s names, used uniformly by %d callers. p99 is at %s/s.\n\n%s\n",
			commas(r.SteadyNames), r.Callers, commas(steadyRate), r.SteadyTable())
	}
	b.WriteString("\n## Versions\n\n")
	for _, v := range versionsOf(r.Systems) {
		fmt.Fprintf(&b, "    %s\n", v)
	}
	return b.String()
}

func versionsOf(systems []*systemResults) (versions []string) {
	for _, s := range systems {
		versions = append(versions, s.Versions...)
	}
	slices.Sort(versions)
	return slices.Compact(versions)
}

// workloadTable has a row for each system, and a column for each workload.
func (r *results) workloadTable(cell func(*systemResults, workload) string) string {
	var columns []string
	for _, w := range r.Workloads {
		columns = append(columns, w.Title)
	}
	return r.table(columns, func(s *systemResults) (row []string) {
		for _, w := range r.Workloads {
			row = append(row, cell(s, w))
		}
		return row
	})
}

func (r *results) metricTable(b *strings.Builder, title string, field func(sample) float64) {
	fmt.Fprintf(b, "\n## %s\n\n%s\n", title, r.workloadTable(func(s *systemResults, w workload) string {
		cell := figure(field(s.Medians[w.Name]))
		if n := len(s.Samples[w.Name]); n == 0 {
			cell = notMeasured
		} else if n < r.Rounds {
			cell += fmt.Sprintf(" (%d of %d rounds)", n, r.Rounds)
		}
		if s.Medians[w.Name].MissedSchedule {
			cell += " (missed the schedule)"
		}
		return cell
	}))
}

func (r *results) operationsTable(b *strings.Builder) {
	var rows strings.Builder
	for _, s := range r.Systems {
		for _, w := range r.Workloads {
			if operations := s.Medians[w.Name].StoreOperations; operations != nil {
				fmt.Fprintf(&rows, "| %s | %s | %.5f |\n", s.Title, w.Title, *operations)
			}
		}
	}
	if rows.Len() > 0 {
		b.WriteString("\n## Store operations per number\n\n| System | Workload | Operations |\n|---|---|---:|\n" + rows.String())
	}
}

// KillTable returns the results of the kill tests. It shows totals, because a median could hide a
// round in which numbers were repeated.
func (r *results) KillTable() string {
	var b strings.Builder
	b.WriteString("| System | Fault | Kills | Repeated | Skipped | Skipped, undeclared | Median outage (range) |\n|---|---|---:|---:|---:|---:|---:|\n")
	for _, s := range r.Systems {
		fmt.Fprintf(&b, "| %s | %s | %d |", s.Title, s.Fault, len(s.Kills))
		if len(s.Kills) == 0 {
			fmt.Fprintf(&b, " | | | %s |\n", notMeasured)
			continue
		}
		total := s.killTotals()
		outage := spreadOf(s.Kills, func(k killResult) float64 { return k.Outage })
		fmt.Fprintf(&b, " %s | %s | %s | %.2f s (%.2f–%.2f) |\n",
			commas(total.Repeated), commas(total.Skipped), commas(total.Undeclared), outage.median, outage.low, outage.high)
	}
	return b.String()
}

// figure formats x with at most three significant digits and one decimal place.
func figure(x float64) string {
	if x < 99.95 {
		return strconv.FormatFloat(x, 'f', 1, 64)
	}
	unit := math.Pow10(max(0, int(math.Log10(x))-2))
	return commas(int(math.Round(x/unit) * unit))
}

func commas(n int) string {
	if n < 1000 {
		return strconv.Itoa(n)
	}
	return fmt.Sprintf("%s,%03d", commas(n/1000), n%1000)
}

func (s *systemResults) steadyOrZero() steadyResult {
	if s.Steady == nil {
		return steadyResult{}
	}
	return *s.Steady
}

func tableHead(b *strings.Builder, title string, columns ...string) {
	tableRow(b, title, columns...)
	fmt.Fprintf(b, "|---|%s\n", strings.Repeat("---:|", len(columns)))
}

func tableRow(b *strings.Builder, title string, cells ...string) {
	fmt.Fprintf(b, "| %s | %s |\n", title, strings.Join(cells, " | "))
}

func measured(x float64) string {
	if x == 0 {
		return notMeasured
	}
	return figure(x)
}
