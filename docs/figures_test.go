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

// figuresOf returns the figures in the results of a table, without their units.
func figuresOf(rows [][]string) (figures []string) {
	figure := regexp.MustCompile(`(?:^|<br>)(?:\D+[ ：])?([\d,.]+)`)
	for _, row := range rows[1:] {
		for _, cell := range row[1:] {
			for _, match := range figure.FindAllStringSubmatch(cell, -1) {
				figures = append(figures, match[1])
			}
		}
	}
	return figures
}

func TestREADMEsQuoteThePerformancePage(t *testing.T) {
	rows := firstTable(t, "README.md", "Performance")
	figures, page := figuresOf(rows), strings.ReplaceAll(read(t, "docs/reference/performance.md"), "**", "")
	if len(figures) < 2*(len(rows)-1) {
		t.Errorf("the table %q has only the figures %q", rows, figures)
	}
	for _, figure := range figures {
		if !strings.Contains(page, "| "+figure+" ") {
			t.Errorf("README.md has the figure %s, which no table of the performance page has", figure)
		}
	}
	if got := figuresOf(firstTable(t, "docs/README.zh-CN.md", "性能")); !slices.Equal(got, figures) {
		t.Errorf("the Chinese README has %q, but the English one has %q", got, figures)
	}
}
