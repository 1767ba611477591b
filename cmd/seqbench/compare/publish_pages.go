package main

import (
	"embed"
	"fmt"
	"io/fs"
	"regexp"
	"slices"
	"strconv"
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

var templates = template.Must(template.New("").Funcs(template.FuncMap{"commas": commas, "seconds": seconds}).ParseFS(templateFiles, "templates/*"))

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

func (s sample) rateAndP99() string {
	return fmt.Sprintf("%s (%s)", figure(s.PerSecond), figure(s.P99))
}

// InboxTable is the table of the users workloads.
func (f *figures) InboxTable() string {
	columns := []string{"Highest rate", "Range of the rounds", "p50 (ms)", "p99 (ms)", "p99.9 (ms)"}
	return f.Inboxes.table(columns, func(s *systemResults) []string {
		const paced = "users-paced"
		rate := spreadOf(s.Samples["users"], rateOf)
		return []string{
			measured(rate.median), figure(rate.low) + "–" + figure(rate.high),
			s.pacedLatency(paced, p50Of), s.pacedLatency(paced, p99Of), s.pacedLatency(paced, p999Of),
		}
	})
}

// InboxOperations is the resident space's store operations per number.
func (f *figures) InboxOperations() string {
	operations := f.Inboxes.system("seqsvr").Medians["users-paced"].StoreOperations
	if operations == nil {
		return notMeasured
	}
	return fmt.Sprintf("%.4f", *operations)
}

// ConversationTable is the table of the steady workload.
func (f *figures) ConversationTable() string {
	columns := []string{"Highest rate", "Measured for (s)", "p99 (ms)", "Names loaded per second"}
	return f.Conversations.table(columns, func(s *systemResults) []string {
		m := s.steadyOrZero()
		p99 := measured(m.FullP99)
		if m.FullMissedSchedule {
			p99 = fellBehind
		}
		return []string{measured(m.FullRate), fmt.Sprintf("%.0f", m.FullSeconds), p99, measured(m.PrefillRate)}
	})
}

// ExactRun is the exact space's run of the steady workload.
func (f *figures) ExactRun() steadyResult {
	return f.Conversations.system("seqsvr-exact").steadyOrZero()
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
	columns := []string{"p50 (ms)", "p99 (ms)", "Paced p50 (ms)", "Paced p99 (ms)"}
	return f.Cloud.table(columns, func(s *systemResults) []string {
		busy := s.Medians["chat"]
		return []string{measured(busy.P50), measured(busy.P99), s.pacedLatency("chat-paced", p50Of), s.pacedLatency("chat-paced", p99Of)}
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

var (
	sdkNames = strings.NewReplacer("| go |", "| Go |", "| java |", "| Java, asynchronous calls |", "| node |", "| Node.js |", "| python |", "| Python, asyncio |")
	sdkRate  = regexp.MustCompile(`\d{4,}`)
)

// SDKTable is the table of scripts/bench-sdks, with names and rates in the style of the other tables.
func (f *figures) SDKTable() string {
	return sdkRate.ReplaceAllStringFunc(sdkNames.Replace(f.SDKs.Table), func(digits string) string {
		rate, _ := strconv.ParseFloat(digits, 64) // Digits always parse.
		return figure(rate)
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
