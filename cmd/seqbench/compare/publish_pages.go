package main

import (
	"embed"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"text/template"
)

const (
	pagePath  = "docs/reference/performance.md"
	lossPath  = "docs/reference/loss.svg"
	surgePath = "docs/reference/surge.svg"
)

// The templates state methods, and no result: every result on the pages comes from the figures.
//
//go:embed templates
var templateFiles embed.FS

var templates = template.Must(template.New("").Option("missingkey=error").Funcs(template.FuncMap{
	"commas": commas, "bestOfRows": bestOfRows, "bestOfColumns": bestOfColumns,
}).ParseFS(templateFiles, "templates/*"))

type renderedFile struct{ path, text string }

// render returns the page, its charts, and the repository's READMEs with new performance sections.
func (f figures) render() ([]renderedFile, error) {
	files := []renderedFile{{lossPath, f["inboxes"].lossPlot()}, {surgePath, f["surge"].surgePlot()}}
	for _, page := range []struct{ path, template, section string }{
		{pagePath, "performance.tmpl", ""},
		{"README.md", "readme.tmpl", "Performance"},
		{"docs/README.zh-CN.md", "readme.zh-CN.tmpl", "性能"},
	} {
		var b strings.Builder
		if err := templates.ExecuteTemplate(&b, page.template, f); err != nil {
			return nil, err
		}
		text := b.String()
		if page.section != "" {
			old, err := os.ReadFile(page.path)
			if err != nil {
				return nil, err
			}
			if text, err = replaceSection(string(old), page.section, text); err != nil {
				return nil, fmt.Errorf("%s: %w", page.path, err)
			}
		}
		files = append(files, renderedFile{page.path, text})
	}
	return files, nil
}

func replaceSection(page, title, body string) (string, error) {
	heading := "\n## " + title + "\n"
	before, rest, found := strings.Cut(page, heading)
	_, after, followed := strings.Cut(rest, "\n## ")
	if !found || !followed {
		return "", fmt.Errorf("there is no section %q with another after it", title)
	}
	return before + heading + "\n" + body + "\n## " + after, nil
}

// table has a row for each system for which cells returns any.
func (r *results) table(columns []string, cells func(*systemResults) []string) string {
	var b strings.Builder
	tableHead(&b, "System", columns...)
	for _, s := range r.Systems {
		if row := cells(s); row != nil {
			tableRow(&b, s.Title, row...)
		}
	}
	return strings.TrimSpace(b.String())
}

const fellBehind = "fell behind"

// pacedLatency formats a median latency of a paced workload. If the system fell behind in half of the
// rounds or more, the median only measures a queue.
func (s *systemResults) pacedLatency(workload string, field func(sample) float64) string {
	missed := spreadOf(s.Samples[workload], func(m sample) float64 {
		if m.MissedSchedule {
			return 1
		}
		return 0
	})
	if missed.median > 0 {
		return fellBehind
	}
	return measured(field(s.Medians[workload]))
}

// InboxTable is the table of a users workload and its paced form.
func (r *results) InboxTable(workload string) string {
	columns := []string{"Highest rate", "p50 (ms)", "p99 (ms)", "p99.9 (ms)"}
	return r.table(columns, func(s *systemResults) []string {
		if len(s.Samples[workload]) == 0 {
			return nil
		}
		paced := workload + "-paced"
		return []string{measured(s.Medians[workload].PerSecond), s.pacedLatency(paced, p50Of), s.pacedLatency(paced, p99Of), s.pacedLatency(paced, p999Of)}
	})
}

// InboxOperations is the store operations per number.
func (r *results) InboxOperations() string {
	operations := r.system("seqsvr").Medians["users-paced"].StoreOperations
	if operations == nil {
		return notMeasured
	}
	return fmt.Sprintf("%.4f", *operations)
}

// SteadyTable is the table of the steady workload.
func (r *results) SteadyTable() string {
	var b strings.Builder
	tableHead(&b, "System", "Highest rate", "Measured for (s)", "p99 (ms)")
	for _, s := range r.Systems {
		for _, note := range []string{withIDs, withoutIDs} {
			m, ok := s.steadyRuns()[note]
			if !ok {
				continue
			}
			p99 := measured(m.FullP99)
			if m.FullMissedSchedule {
				p99 = fellBehind
			}
			tableRow(&b, s.Title+note, measured(m.FullRate), fmt.Sprintf("%.0f", m.FullSeconds), p99)
		}
	}
	return strings.TrimSpace(b.String())
}

// ExactRun is the exact space's run of the steady workload.
func (r *results) ExactRun() steadyResult { return r.system("seqsvr-exact").steadyOrZero() }

// ShortTable is the table of the short workloads.
func (r *results) ShortTable() string {
	return r.workloadTable(func(s *systemResults, w workload) string { return measured(s.Medians[w.Name].PerSecond) })
}

// CloudTable is the table of the run with delays.
func (r *results) CloudTable() string {
	columns := []string{"p50 (ms)", "p99 (ms)", "p50 with IDs", "p99 with IDs"}
	return r.table(columns, func(s *systemResults) (row []string) {
		for _, workload := range []string{"chat-paced", "chat-ids-paced"} {
			row = append(row, s.pacedLatency(workload, p50Of), s.pacedLatency(workload, p99Of))
		}
		return row
	})
}

var (
	sdkNames = strings.NewReplacer("| go |", "| Go |", "| java |", "| Java, asynchronous calls |", "| node |", "| Node.js |", "| python |", "| Python, asyncio |")
	sdkTable = regexp.MustCompile(`(?m)^\| SDK \|.*(\n\|.*)+`)
	sdkRate  = regexp.MustCompile(`\d{4,}`)
)

// SDKTable is the table of scripts/bench-sdks, with names and rates in the style of the other tables.
func (r *results) SDKTable() string {
	table := sdkTable.FindString(strings.Join(r.Output, "\n"))
	return sdkRate.ReplaceAllStringFunc(sdkNames.Replace(table), func(digits string) string {
		rate, _ := strconv.ParseFloat(digits, 64) // Digits always parse.
		return figure(rate)
	})
}
