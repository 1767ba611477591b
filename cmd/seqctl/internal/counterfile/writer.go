package counterfile

import (
	"bufio"
	"fmt"
	"io"
	"regexp"
	"strings"
)

const keyHeader, fieldHeader = "key", "field"

func headerLine(fields bool) string {
	if fields {
		return keyHeader + "," + fieldHeader + ",number"
	}
	return keyHeader + ",number"
}

func isExportHeader(text string) bool {
	text = strings.TrimSpace(text)
	return text == headerLine(false) || text == headerLine(true)
}

// Writer writes counters as CSV that Reader reads back unchanged. It prefixes an apostrophe to keys
// that a spreadsheet would evaluate as formulas, and Reader removes that prefix.
type Writer struct {
	out    *bufio.Writer
	fields bool
}

// NewWriter starts a table, optionally with a column of hash fields.
func NewWriter(out io.Writer, fields bool) *Writer {
	w := &Writer{bufio.NewWriter(out), fields}
	fmt.Fprintln(w.out, headerLine(fields))
	return w
}

// Write adds a row.
func (w *Writer) Write(row Row) error {
	cells := quote(row.Key)
	if row.IsField {
		cells += "," + quote(row.Field)
	} else if w.fields {
		cells += ","
	}
	_, err := fmt.Fprintf(w.out, "%s,%d\n", cells, row.Number)
	return err
}

// Flush writes what is buffered.
func (w *Writer) Flush() error { return w.out.Flush() }

var plainKey = regexp.MustCompile(`^[\pL\d_:./{}#@-]+$`)

func quote(key string) string {
	if formula.MatchString(key) && !negative.MatchString(key) {
		key = "'" + key
	}
	if plainKey.MatchString(key) && !reformatted.MatchString(key) && !artifact.MatchString(key) && !totalLabel.MatchString(key) {
		return key
	}
	return `"` + strings.ReplaceAll(key, `"`, `""`) + `"`
}
