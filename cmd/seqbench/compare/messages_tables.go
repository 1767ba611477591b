package main

import (
	"fmt"
	"strings"
)

// hasMessages reports whether the systems are those of the messages workload.
func (r *results) hasMessages() bool {
	return len(r.Systems) > 0 && isMessageSystem(r.Systems[0].Name)
}

// messageTable has a row for each load of the given applications, and a column for each system.
func (r *results) messageTable(of []application, cell func(sample) string) string {
	var titles []string
	for _, s := range r.Systems {
		titles = append(titles, s.Title)
	}
	var b strings.Builder
	tableHead(&b, "Load", titles...)
	for _, a := range of {
		for _, l := range a.loads {
			var cells []string
			for _, s := range r.Systems {
				if m, ok := s.Medians[messageCase(a, l)]; ok {
					cells = append(cells, cell(m))
				} else {
					cells = append(cells, notMeasured)
				}
			}
			title := fmt.Sprintf("%s, %d servers", l.title, a.servers)
			switch a.name {
			case loneWriter.name:
				title = "A lone writer"
			case consumer.name:
				title = l.title
			}
			tableRow(&b, title, cells...)
		}
	}
	return strings.TrimSpace(b.String())
}

// MessageRateTable has the stored messages per second.
func (r *results) MessageRateTable() string {
	return r.messageTable([]application{fewServers, manyServers, consumer}, func(m sample) string { return figure(m.PerSecond) })
}

// MessageLatencyTable has the median and p99 of the latency.
func (r *results) MessageLatencyTable() string {
	return r.messageTable(applications, func(m sample) string { return figure(m.P50) + " (" + figure(m.P99) + ")" })
}

// MessageCPUTable has the CPU time per message of the primary, and of all servers.
func (r *results) MessageCPUTable() string {
	return r.messageTable([]application{fewServers, manyServers, consumer}, func(m sample) string {
		return figure(m.DatabaseCPU) + " (" + figure(m.CPU) + ")"
	})
}

// RepeatedCalls counts the failed calls of all systems, loads and rounds.
func (r *results) RepeatedCalls() (count int) {
	for _, s := range r.Systems {
		for _, rounds := range s.Samples {
			for _, m := range rounds {
				count += m.RepeatedCalls
			}
		}
	}
	return count
}

func (r *results) messageTables(b *strings.Builder) {
	fmt.Fprintf(b, "\n## Stored messages per second\n\n%s\n", r.MessageRateTable())
	fmt.Fprintf(b, "\n## Median latency, and p99 (ms)\n\n%s\n", r.MessageLatencyTable())
	fmt.Fprintf(b, "\n## CPU time per message of the primary database, and of all servers (µs)\n\n%s\n", r.MessageCPUTable())
	fmt.Fprintf(b, "\nCalls that failed and were repeated: %s.\n", commas(r.RepeatedCalls()))
}
