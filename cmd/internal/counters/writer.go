package counters

import (
	"bufio"
	"fmt"
	"io"
	"regexp"
	"strings"
)

const keyHeader, fieldHeader, fingerprintHeader = "key", "field", "fingerprint"

var exportHeader = regexp.MustCompile(`^key(,field)?(,fingerprint)?,number$`)

func isExportHeader(text string) bool { return exportHeader.MatchString(strings.TrimSpace(text)) }

// Writer writes counters as CSV that Reader reads back unchanged. It prefixes an apostrophe to keys
// that a spreadsheet would evaluate as formulas, and Reader removes that prefix.
type Writer struct {
	out                  *bufio.Writer
	fields, fingerprints bool
}

// NewWriter starts a table, optionally with columns for hash fields and fingerprints.
func NewWriter(out io.Writer, fields, fingerprints bool) *Writer {
	w := &Writer{bufio.NewWriter(out), fields, fingerprints}
	header := keyHeader
	if fields {
		header += "," + fieldHeader
	}
	if fingerprints {
		header += "," + fingerprintHeader
	}
	fmt.Fprintln(w.out, header+",number")
	return w
}

// Write adds a row.
func (w *Writer) Write(row Row) error {
	cells := ""
	if row.Fingerprint == "" {
		cells = quote(row.Key)
	}
	if row.IsField {
		cells += "," + quote(row.Field)
	} else if w.fields {
		cells += ","
	}
	if w.fingerprints {
		cells += "," + row.Fingerprint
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
	if plainKey.MatchString(key) && !reformatted.MatchString(key) && !artifact.MatchString(key) && !totalLabel.MatchString(key) && spaceOfFingerprint(key) == "" {
		return key
	}
	return `"` + strings.ReplaceAll(key, `"`, `""`) + `"`
}
