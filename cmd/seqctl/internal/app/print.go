package app

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/olekukonko/tablewriter"
	"github.com/olekukonko/tablewriter/tw"
)

// AsJSON writes v as one line of JSON if JSON output is selected. It reports whether it did; if
// not, the caller prints the human-readable form.
func (a *App) AsJSON(v any) bool {
	if !a.JSON() {
		return false
	}
	var line bytes.Buffer
	e := json.NewEncoder(&line)
	e.SetEscapeHTML(false)
	_ = e.Encode(v)                                  // encoding cannot fail
	_, _ = a.Out.Write(escapeControls(line.Bytes())) // a.Out records write errors
	return true
}

// Result prints a command's result: v in JSON output, and otherwise the formatted text.
func (a *App) Result(v any, format string, args ...any) {
	if !a.AsJSON(v) {
		fmt.Fprintf(&a.Out, format, args...)
	}
}

// ResultRow is like Result for one row of a table.
func (a *App) ResultRow(v any, t *Table, cells ...any) {
	if !a.AsJSON(v) {
		t.Row(cells...)
	}
}

// escapeControls escapes the control characters that JSON allows in a string, but on which some
// terminals act.
func escapeControls(text []byte) []byte {
	var escaped []byte
	for {
		i := bytes.IndexFunc(text, func(r rune) bool { return r >= 0x7f && r <= 0x9f })
		if i < 0 {
			return append(escaped, text...)
		}
		r, size := utf8.DecodeRune(text[i:])
		escaped, text = fmt.Appendf(append(escaped, text[:i]...), `\u%04x`, r), text[i+size:]
	}
}

// KeyText returns a key for display, quoted if it contains line breaks or other control characters.
func KeyText(key string) string {
	if strings.ContainsFunc(key, func(r rune) bool { return !strconv.IsPrint(r) }) {
		return strconv.Quote(key)
	}
	return key
}

// BadIf highlights text in red if bad is true and color is enabled.
func (a *App) BadIf(bad bool, text any) string {
	if !bad || !a.Colours {
		return fmt.Sprint(text)
	}
	return "\x1b[1;31m" + fmt.Sprint(text) + "\x1b[0m"
}

// Table collects rows and prints them in aligned columns, without borders. A ">" before a heading
// right-aligns the column, and a "?" omits the column if it is empty.
type Table struct {
	heads    []string
	align    tw.Alignment
	optional []bool
	rows     [][]string
}

func NewTable(heads ...string) *Table {
	t := &Table{}
	for _, h := range heads {
		name := strings.TrimLeft(h, ">?")
		flags := h[:len(h)-len(name)]
		align := tw.AlignLeft
		if strings.Contains(flags, ">") {
			align = tw.AlignRight
		}
		t.heads, t.align, t.optional = append(t.heads, name), append(t.align, align), append(t.optional, strings.Contains(flags, "?"))
	}
	return t
}

func (t *Table) Row(cells ...any) {
	texts := make([]string, len(cells))
	for i, c := range cells {
		texts[i] = fmt.Sprint(c)
	}
	t.rows = append(t.rows, texts)
}

func (t *Table) shown() []int {
	var columns []int
	for i := range t.heads {
		if !t.optional[i] || slices.ContainsFunc(t.rows, func(r []string) bool { return r[i] != "" }) {
			columns = append(columns, i)
		}
	}
	return columns
}

func pick[T any](from []T, columns []int) []T {
	var out []T
	for _, i := range columns {
		out = append(out, from[i])
	}
	return out
}

// PrintTable prints t, or nothing if t has no rows.
func (a *App) PrintTable(t *Table) {
	if len(t.rows) == 0 {
		return
	}
	columns := t.shown()
	align := tw.CellAlignment{PerColumn: pick(t.align, columns)}
	var b strings.Builder
	w := tablewriter.NewTable(&b,
		tablewriter.WithRendition(tw.Rendition{
			Borders:  tw.BorderNone,
			Settings: tw.Settings{Separators: tw.SeparatorsNone, Lines: tw.LinesNone},
		}),
		tablewriter.WithHeaderAlignmentConfig(align),
		tablewriter.WithRowAlignmentConfig(align),
		tablewriter.WithHeaderAutoFormat(tw.Off),
		tablewriter.WithRowAutoWrap(tw.WrapNone),
		tablewriter.WithPadding(tw.Padding{Right: "  ", Overwrite: true}),
	)
	w.Header(pick(t.heads, columns))
	for _, r := range t.rows {
		_ = w.Append(pick(r, columns))
	}
	_ = w.Render()
	for line := range strings.Lines(b.String()) {
		fmt.Fprintln(&a.Out, strings.TrimRight(line, " \n"))
	}
}
