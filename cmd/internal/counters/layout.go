package counters

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

const maxColumns = 4096

var (
	delimiters     = []string{",", "\t", ";", "|"}
	delimiterNames = map[string]string{",": "comma", "\t": "tab", ";": "semicolon", "|": "pipe"}

	// bareHeader matches a line of column names as a database writes it, and captures the delimiter.
	bareHeader = regexp.MustCompile(`^\w+([,\t])\w+\r?\n$`)

	errNoRows = errors.New("there are no data rows")
)

// delimiterOf accepts a delimiter or its name, and returns "" for anything else.
func delimiterOf(choice string) string {
	for d, name := range delimiterNames {
		if choice == name || unescape.Replace(choice) == d {
			return d
		}
	}
	return ""
}

// chooseDialect selects the delimiter under which the most lines look like valid rows.
func (r *Reader) chooseDialect(head []line) error {
	candidates, ofHeader := delimiters, r.delimiterOfHeader(head)
	if d := cmp.Or(delimiterOf(r.options.Delimiter), ofHeader); d != "" {
		candidates = []string{d}
	}
	r.aligned = ofHeader == "" && slices.ContainsFunc(head, func(l line) bool { return ruleLine.MatchString(l.text) })
	var tie error
	best := -1
	for _, delimiter := range candidates {
		d := dialect{delimiter, r.quotes && !(r.aligned && delimiter == "|"), r.keysOnly}
		rows := slices.DeleteFunc(d.all(head), func(rec record) bool {
			return rec.width() < 2 || !r.options.KeysOnly && !rec.looksLikeData() && !r.isHeader(rec)
		})
		if len(rows) > best {
			r.dialect, best, tie = d, len(rows), nil
		} else if len(rows) == best && best > 0 {
			tie = fmt.Errorf("line %d: the delimiter may be a %s or a %s: pass --delimiter", rows[0].number, delimiterNames[r.delimiter], delimiterNames[delimiter])
		}
	}
	return tie
}

// delimiterOfHeader returns the delimiter of a first line that is clearly a header, and otherwise "". The rows
// must then have no say, because keys can contain anything, even lines that look like another table.
func (r *Reader) delimiterOfHeader(head []line) string {
	if len(head) == 0 {
		return ""
	}
	if isExportHeader(head[0].text) {
		return ","
	}
	m := bareHeader.FindStringSubmatch(head[0].text)
	if m == nil || !slices.ContainsFunc(dialect{delimiter: m[1]}.all(head[:1]), r.isHeader) {
		return ""
	}
	return m[1]
}

func (r *Reader) isHeader(rec record) bool {
	o := r.options
	if o.KeysOnly {
		return rec.named(o.KeyColumn, keyRole) != nil && !isPosition(o.KeyColumn)
	}
	hasCounter := rec.named(o.ValueColumn, valueRole) != nil || rec.named(o.ValueColumn, nextRole) != nil
	return !rec.hasNumber() && rec.named(o.KeyColumn, keyRole) != nil && hasCounter
}

// mayBeHeader reports whether the record just above the data could be a header. It is more lenient
// than isHeader.
func (r *Reader) mayBeHeader(rec record) bool {
	o := r.options
	words := !slices.ContainsFunc(rec.cells, func(c cell) bool {
		return c.text != "" && (!wordLike.MatchString(c.text) || missing.MatchString(c.text))
	})
	chosen := isPosition(o.KeyColumn) && isPosition(o.ValueColumn)
	hasCounter := rec.named(o.ValueColumn, valueRole) != nil || rec.named(o.ValueColumn, nextRole) != nil
	return rec.width() >= 2 && (hasCounter || words && (chosen || rec.named(o.KeyColumn, keyRole) != nil))
}

func (r *Reader) findLayout(head []line) error {
	if len(head) > 0 && r.options.Delimiter == "" {
		if err := refuseForeignFormat(head[0]); err != nil {
			return err
		}
	}
	if err := r.chooseDialect(head); err != nil {
		return err
	}
	records := r.all(head)
	if len(records) == 0 {
		r.next(r.lines)
		return cmp.Or(r.lines.err, errNoRows)
	}
	data := max(0, slices.IndexFunc(records, record.looksLikeData))
	if r.options.KeysOnly {
		data = 0
	}
	header := slices.IndexFunc(records, r.isHeader)
	if header < 0 && data > 0 && r.mayBeHeader(records[data-1]) {
		header = data - 1
	}
	above, first := records[:data], records[data]
	r.shape = first
	if header >= 0 {
		r.header, r.shape, above, first = records[header], records[header], records[:header], record{}
		if data = header + 1; data < len(records) {
			first = records[data]
		}
		r.exported = isExportHeader(r.header.text)
	}
	switch {
	case r.shape.err != nil:
		return fmt.Errorf("line %d: %w", r.shape.number, r.shape.err)
	case len(r.shape.cells) > maxColumns:
		return fmt.Errorf("line %d has more than %d columns", r.shape.number, maxColumns)
	case r.shape.width() < 2 && !r.options.KeysOnly:
		return fmt.Errorf("line %d: %.60q is not a key and a number separated by a comma, tab, semicolon or pipe", r.shape.number, strings.TrimSpace(r.shape.text))
	}
	if err := r.chooseColumns(first); err != nil {
		return err
	}
	r.chooseIdentity()
	r.uids = r.holdsUIDs(records[len(above):])
	for _, rec := range above {
		if r.isTitle(rec, above[len(above)-1]) {
			r.titles = append(r.titles, rec.line)
		}
	}
	// sqlite3 and mysql write tab- or pipe-separated values without quoting. If only some keys are
	// in quotes, the quotes may therefore be part of those keys.
	r.quotesUnusual = strings.Contains("\t|", r.delimiter) && slices.ContainsFunc(records[len(above):], func(rec record) bool {
		return !rec.at(r.key).quoted && !isPosition(rec.at(r.key).text)
	})
	return nil
}

// isTitle reports whether a line above the table is a title that is safe to skip. It returns false
// for anything that might be a damaged data row.
func (r *Reader) isTitle(rec, lastAbove record) bool {
	for _, d := range delimiters {
		split := dialect{delimiter: d, quotes: r.quotes}.split(rec.line, &lines{})
		if split.looksLikeData() && (r.header.cells == nil || !isProse(split.at(0).text)) {
			return false
		}
	}
	if r.header.cells != nil {
		return !rec.looksLikeData()
	}
	return rec.width() == 1 && (len(rec.cells) == 1 && isProse(rec.at(0).text) || lastAbove.number+1 < r.shape.number)
}

func isProse(text string) bool {
	words := strings.Fields(text)
	return len(words) > 2 || len(words) == 2 && !numberLike.MatchString(words[1])
}

func (r *Reader) columnName(i int) string {
	if name := r.header.at(i).text; name != "" {
		return fmt.Sprintf("column %d %.40q", i+1, name)
	}
	return fmt.Sprintf("column %d", i+1)
}

// Describe returns a summary of the detected delimiter and columns.
func (r *Reader) Describe() string {
	keys := r.columnName(r.key)
	for _, i := range r.moreKeys {
		keys += " and " + r.columnName(i)
	}
	header := "no header"
	if r.header.cells != nil {
		header = fmt.Sprintf("header on line %d", r.header.number)
	}
	text := fmt.Sprintf("%s-separated, %s; keys in %s, numbers in %s", delimiterNames[r.delimiter], header, keys, r.columnName(r.value))
	if r.isNext {
		text += ", read as the next numbers to issue"
	}
	if r.padded {
		text += "; spaces around keys removed"
	}
	for _, t := range r.titles {
		text += fmt.Sprintf("\nskipped the title on line %d: %.60q", t.number, strings.TrimSpace(t.text))
	}
	return text
}
