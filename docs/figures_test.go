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

// measured returns one figure of the performance page.
func measured(t *testing.T, title, system, column string) string {
	t.Helper()
	rows := firstTable(t, "docs/reference/performance.md", title)
	row := slices.IndexFunc(rows, func(cells []string) bool { return strings.HasPrefix(cells[0], system) })
	at := slices.Index(rows[0], column)
	if row < 0 || at < 0 {
		t.Fatalf("the table under %q has no %q for %q", title, column, system)
	}
	return leadingFigure(rows[row][at])
}

func leadingFigure(cell string) string {
	return regexp.MustCompile(`^[\d,.]+( s\b)?`).FindString(cell)
}

func TestREADMEsQuoteThePerformancePage(t *testing.T) {
	sources := []struct{ title, column, own, peer string }{
		{"A full store", "Numbers per second", "seqsvr, exact space", "PostgreSQL"},
		{"Compared with other systems", "Chat", "seqsvr, exact space", "Redis with fsync, two replicas"},
		{"Compared with other systems", "100,000 warm names", "seqsvr, ordinary space", "Redis with fsync, two replicas"},
		{"Machine loss", "Median outage", "seqsvr, exact space", "etcd"},
	}
	for readme, title := range map[string]string{"README.md": "Performance", "docs/README.zh-CN.md": "性能"} {
		rows := firstTable(t, readme, title)[1:]
		if len(rows) != len(sources) {
			t.Fatalf("%s has %d figures, want %d", readme, len(rows), len(sources))
		}
		for i, s := range sources {
			got := []string{leadingFigure(rows[i][1]), leadingFigure(rows[i][2])}
			want := []string{measured(t, s.title, s.own, s.column), measured(t, s.title, s.peer, s.column)}
			if !slices.Equal(got, want) || slices.Contains(want, "") {
				t.Errorf("%s: %q has %q, but the performance page has %q", readme, rows[i][0], got, want)
			}
			if product := strings.Fields(s.peer)[0]; !strings.Contains(rows[i][2], product) {
				t.Errorf("%s: %q does not name %s", readme, rows[i][0], product)
			}
		}
	}
}
