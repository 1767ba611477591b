package docs_test

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// firstTable returns the cells of the first table under a heading, with the header as the first row.
func firstTable(t *testing.T, page, title string) (rows [][]string) {
	t.Helper()
	_, section, _ := strings.Cut(read(t, page), "\n## "+title+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	for line := range strings.Lines(regexp.MustCompile(`(?m)(^\|.*\n)+`).FindString(section)) {
		if !strings.HasPrefix(line, "|--") {
			rows = append(rows, strings.Split(strings.Trim(line, "| \n"), " | "))
		}
	}
	if len(rows) < 2 {
		t.Fatalf("%s has no table under %q", page, title)
	}
	return rows
}

// figuresOf returns the figures of a summary table, and each peer's product.
func figuresOf(rows [][]string) (figures []string) {
	figure := regexp.MustCompile(`^[\d,.]+( m?s)?`)
	product := regexp.MustCompile(`PostgreSQL|Redis|etcd|NATS`)
	for _, row := range rows[1:] {
		figures = append(figures, figure.FindString(row[1]), figure.FindString(row[2]), product.FindString(row[2]))
	}
	return figures
}

func TestREADMEsQuoteThePerformancePage(t *testing.T) {
	summary := firstTable(t, "docs/reference/performance.md", "Summary")
	if got := firstTable(t, "README.md", "Performance"); !slices.EqualFunc(got, summary, slices.Equal) {
		t.Errorf("README.md has the table %q, but the performance page has %q", got, summary)
	}
	want := figuresOf(summary)
	if got := figuresOf(firstTable(t, "docs/README.zh-CN.md", "性能")); !slices.Equal(got, want) || slices.Contains(want, "") {
		t.Errorf("the Chinese README has %q, but the performance page has %q", got, want)
	}
}
