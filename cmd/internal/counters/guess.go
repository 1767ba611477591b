package counters

import (
	"fmt"
	"regexp"
	"strings"
)

// mysqlEscaped matches a key whose backslashes could all have been written by mysql --batch.
var mysqlEscaped = regexp.MustCompile(`^[^\\]*(\\[\\tn0][^\\]*)+$`)

const csvRemedy = "for CSV, pass --key-format text instead of escaped"

// guessIn returns Row.Guess.
func (r *Reader) guessIn(rec record) error {
	err := r.guessAt(rec, r.key)
	for i := 0; i < len(r.moreKeys) && err == nil; i++ {
		err = r.guessAt(rec, r.moreKeys[i])
	}
	if err == nil && r.HasFields() {
		err = r.guessAt(rec, r.field)
	}
	return err
}

func (r *Reader) guessAt(rec record, column int) error {
	const ifFromMySQL = "pass --key-format escaped for the output of mysql -B or COPY, and otherwise export CSV"
	c, format := rec.at(column), r.options.KeyFormat
	// That is right for a spreadsheet's file, but the same bytes from mysql mean other keys.
	tabsAsText := r.delimiter == "\t" && format == textKeys
	switch {
	case r.isFromMySQL():
		return nil
	case !c.quoted && strings.HasPrefix(c.text, byteOrderMark):
		return fmt.Errorf("key %+.140q begins with a byte-order mark: remove the marks from concatenated files, or put the key in quotes", c.text)
	case r.options.Blanks == "" && c.isPadded() && !r.isAlignment(c) && !r.isSpacing(rec, column):
		return fmt.Errorf("key %+.140q has blanks around it: %s", c.written, r.blanksRemedy())
	case r.options.Blanks == "" && r.mayHideBlanks(rec, column):
		return fmt.Errorf("key %+.140q is padded for display, which hides spaces at the end of a name: %s", c.text, r.blanksRemedy())
	case r.options.Blanks == keepBlanks && r.aligned && c.isPadded():
		return fmt.Errorf("key %+.140q would keep the table's padding: %s", c.written, r.blanksRemedy())
	case tabsAsText && !c.quoted && strings.Contains(c.text, `\`) && mysqlEscaped.MatchString(c.text):
		return fmt.Errorf("key %#.140q may contain backslash escapes: %s", c.text, ifFromMySQL)
	case r.delimiter == "\t" && c.quoted && r.quotesUnusual:
		return fmt.Errorf("key %.140q is in quotes, which may belong to it: %s", c.text, ifFromMySQL)
	case format == escapedKeys && r.delimiter == "," && strings.HasPrefix(c.text, `"`):
		return fmt.Errorf("key %#.140q would keep its quotes: %s", c.text, csvRemedy)
	}
	return nil
}

// isAlignment reports whether a table's layout explains the blanks around a cell. Such a table has text one space
// after the column's edge, and numbers at the other edge.
func (r *Reader) isAlignment(c cell) bool {
	onlySpaces := strings.Trim(c.written, " ") == c.text
	indented := strings.HasPrefix(c.written, "  ") && !isPosition(c.text)
	return r.aligned && onlySpaces && (!indented || c.text == "")
}

// mayHideBlanks reports whether the padding of a table's cell may begin with spaces of the key. Only one space,
// before a column's edge, is certainly padding.
func (r *Reader) mayHideBlanks(rec record, column int) bool {
	c := rec.at(column)
	rest := c.written
	if column < len(rec.cells)-1 {
		rest = strings.TrimSuffix(rest, " ")
	}
	return r.aligned && c.text != "" && strings.HasSuffix(rest, " ")
}

// isSpacing reports whether the spaces around a key are the style of a file that was typed by hand. They are if the
// column's header or the row's number has a space on the same side, which no export writes.
func (r *Reader) isSpacing(rec record, column int) bool {
	c := rec.at(column)
	explained := func(has func(text, space string) bool) bool {
		return !has(c.written, " ") || has(r.header.at(column).written, " ") || has(rec.at(r.value).written, " ")
	}
	return !r.aligned && strings.Trim(c.written, " ") == c.text && explained(strings.HasPrefix) && explained(strings.HasSuffix)
}

func (r *Reader) blanksRemedy() string {
	const choice = "pass --blanks keep if they belong to the name, or --blanks trim"
	if r.aligned {
		return "export CSV, or pass --blanks trim if no name begins or ends with a space"
	}
	if r.delimiter == "\t" {
		return "pass --key-format escaped for the output of mysql -B or COPY; otherwise " + choice
	}
	return choice
}
