package main

import (
	"embed"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"text/template"
)

const (
	pagePath  = "docs/reference/performance.md"
	chartPath = "docs/reference/comparison.svg"
)

// The templates state methods, and no result: every result on the pages comes from the figures.
//
//go:embed templates
var templateFiles embed.FS

var templates = template.Must(template.New("").Funcs(template.FuncMap{"commas": commas}).ParseFS(templateFiles, "templates/*"))

type renderedFile struct{ path, text string }

// render returns the page, the chart, and the repository's READMEs with new performance sections.
func (f *figures) render(repository fs.FS) ([]renderedFile, error) {
	files := []renderedFile{{chartPath, f.Short.plot()}}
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
			old, err := fs.ReadFile(repository, page.path)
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
	tableHead(&b, columns...)
	for _, s := range r.Systems {
		if row := cells(s); row != nil {
			tableRow(&b, s.Title, row...)
		}
	}
	return strings.TrimSpace(b.String())
}

// latency formats a latency of a paced workload, which only measures a queue if the system fell behind.
func (s sample) latency(field func(sample) float64) string {
	if s.MissedSchedule {
		return "fell behind"
	}
	return measured(field(s))
}

func (s sample) rateAndP99() string {
	return fmt.Sprintf("%s (%s)", figure(s.PerSecond), figure(s.P99))
}

// InboxTable is the table of the users workloads.
func (f *figures) InboxTable() string {
	columns := []string{"Highest rate", "p50 (ms)", "p99 (ms)", "p99.9 (ms)", "Store operations per number"}
	return f.Inboxes.table(columns, func(s *systemResults) []string {
		paced, operations := s.Medians["users-paced"], ""
		if paced.StoreOperations != nil {
			operations = fmt.Sprintf("%.4f", *paced.StoreOperations)
		}
		return []string{measured(s.Medians["users"].PerSecond), paced.latency(p50Of), paced.latency(p99Of), paced.latency(p999Of), operations}
	})
}

// ConversationTable is the table of the steady workload.
func (f *figures) ConversationTable() string {
	columns := []string{"Highest rate", "p99 (ms)", "Bytes written per number and node", "Names loaded per second", "Restart after `kill -9` (s)"}
	return f.Conversations.table(columns, func(s *systemResults) []string {
		m, restart := s.steadyOrZero(), notMeasured
		if m.Store != nil {
			restart = measured(m.Store.Restart)
		}
		return []string{measured(m.FullRate), measured(m.FullP99), measured(m.BytesWritten), measured(m.PrefillRate), restart}
	})
}

// ShortTable is the table of the short workloads.
func (f *figures) ShortTable() string {
	var columns []string
	for _, w := range f.Short.Workloads {
		columns = append(columns, w.Title)
	}
	return f.Short.table(columns, func(s *systemResults) (row []string) {
		for _, w := range f.Short.Workloads {
			row = append(row, s.Medians[w.Name].rateAndP99())
		}
		return row
	})
}

// CloudTable is the table of the run with delays.
func (f *figures) CloudTable() string {
	columns := []string{"p50 at 2,000 calls/s (ms)", "p99 at 2,000 calls/s (ms)", "p50 without pauses (ms)", "p99 without pauses (ms)"}
	return f.Cloud.table(columns, func(s *systemResults) []string {
		paced, busy := s.Medians["chat-paced"], s.Medians["chat"]
		return []string{paced.latency(p50Of), paced.latency(p99Of), measured(busy.P50), measured(busy.P99)}
	})
}

// FailureTable is the table of the kill tests. It shows totals, because a median could hide a round in
// which numbers were repeated.
func (f *figures) FailureTable() string {
	return f.Short.table([]string{"Repeated", "Skipped", "Skipped without notice", "Median outage"}, func(s *systemResults) []string {
		if len(s.Kills) == 0 {
			return nil
		}
		var sum killResult
		for _, k := range s.Kills {
			sum.Repeated, sum.Skipped, sum.Undeclared = sum.Repeated+k.Repeated, sum.Skipped+k.Skipped, sum.Undeclared+k.Undeclared
		}
		return []string{commas(sum.Repeated), commas(sum.Skipped), commas(sum.Undeclared), seconds(s.outage())}
	})
}

// Versions lists the measured programs.
func (f *figures) Versions() string {
	var versions []string
	for _, s := range f.Short.Systems {
		versions = append(versions, s.Versions...)
	}
	slices.Sort(versions)
	return strings.Join(slices.Compact(versions), "\n")
}
