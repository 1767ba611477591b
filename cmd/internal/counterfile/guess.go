package counterfile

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
	err := r.guessAt(rec.at(r.key))
	for i := 0; i < len(r.moreKeys) && err == nil; i++ {
		err = r.guessAt(rec.at(r.moreKeys[i]))
	}
	if err == nil && r.HasFields() {
		err = r.guessAt(rec.at(r.field))
	}
	return err
}

func (r *Reader) guessAt(c cell) error {
	const ifFromMySQL = "pass --key-format escaped for the output of mysql -B or COPY, and otherwise export CSV"
	format := r.options.KeyFormat
	// That is right for a spreadsheet's file, but the same bytes from mysql mean other keys.
	tabsAsText := r.delimiter == "\t" && format == textKeys
	switch {
	case r.keepsBlanks():
		return nil
	case c.isPadded() && !r.isAlignment(c):
		return fmt.Errorf("key %+.140q has blanks around it, and would be read as %+.140q: %s", c.written, c.text, r.blanksRemedy())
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

func (r *Reader) blanksRemedy() string {
	const quoteAll = "export CSV with every key in quotes, as with PostgreSQL's FORCE_QUOTE"
	if r.delimiter == "\t" {
		return "pass --key-format escaped for the output of mysql -B or COPY, and otherwise " + quoteAll
	}
	return quoteAll
}
