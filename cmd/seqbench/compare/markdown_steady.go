package main

import (
	"fmt"
	"strings"
)

const megabyte = 1e6

func (r *results) steadyTables(b *strings.Builder) {
	fmt.Fprintf(b, "\n## Steady state\n\nOne run with %s names, used uniformly by %d callers. p99 is at %s/s. Sizes are those of the largest node.\n\n",
		commas(r.SteadyNames), r.Callers, commas(steadyRate))
	tableHead(b, "Empty (/s)", "Full (/s)", "Full ÷ empty", "Run (s)", "Empty p99 (ms)", "Full p99 (ms)", "Full ÷ empty")
	for _, s := range r.Systems {
		m := s.steadyOrZero()
		tableRow(b, s.Title, measured(m.EmptyRate), measured(m.FullRate), ratio(m.FullRate, m.EmptyRate), measured(m.FullSeconds),
			measured(m.EmptyP99), measured(m.FullP99), ratio(m.FullP99, m.EmptyP99))
	}
	tableHead(b, "Prefill (names/s)", "Bytes written per number and node", "Data (MB)", "Peak anonymous memory (MB)", "Peak shared memory (MB)")
	for _, s := range r.Systems {
		m := s.steadyOrZero()
		shared := notMeasured
		if m.PeakMemory.Anonymous > 0 {
			shared = figure(float64(m.PeakMemory.Shared) / megabyte)
		}
		tableRow(b, s.Title, measured(m.PrefillRate), measured(m.BytesWritten), measured(float64(m.DataSize)/megabyte),
			measured(float64(m.PeakMemory.Anonymous)/megabyte), shared)
	}
	var rows strings.Builder
	for _, s := range r.Systems {
		if m := s.steadyOrZero().Store; m != nil {
			tableRow(&rows, s.Title, commas(m.Flushes), commas(m.Snapshots), commas(m.PeakUnflushed), commas(m.UnflushedAtKill), measured(m.Restart))
		}
	}
	if rows.Len() > 0 {
		tableHead(b, "Flushes", "Snapshots", "Most unflushed keys in the run", "Unflushed keys at the kill", "Restart (s)")
		b.WriteString(rows.String())
	}
}

func (s *systemResults) steadyOrZero() steadyResult {
	if s.Steady == nil {
		return steadyResult{}
	}
	return *s.Steady
}

func tableHead(b *strings.Builder, columns ...string) {
	if !strings.HasSuffix(b.String(), "\n\n") {
		b.WriteString("\n")
	}
	tableRow(b, "System", columns...)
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

func ratio(full, empty float64) string {
	if full == 0 || empty == 0 {
		return notMeasured
	}
	return fmt.Sprintf("%.2f", full/empty)
}
