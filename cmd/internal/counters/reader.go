// Package counters reads and writes tables of keys and their last numbers, and reads counters from Redis.
//
// Reader detects the encoding, the delimiter and the columns. It rejects ambiguous input and names
// the flag to pass, because a wrong import cannot be undone. Reader returns exactly what Writer
// wrote. Memory use is bounded.
package counters

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/text/encoding/htmlindex"
)

// Options overrides the automatic format detection. Each field except KeysOnly matches the
// command-line flag of the same name.
type Options struct {
	Encoding, Delimiter string
	// KeyColumn may list several columns, separated by commas. KeySeparator joins their values.
	KeyColumn, KeySeparator string
	ValueColumn             string
	// NextColumn selects a column that holds the next number to issue, instead of the last one
	// issued. It replaces ValueColumn.
	NextColumn             string
	KeyFormat, DecimalMark string
	// Blanks says whether the blanks around an unquoted key belong to it.
	Blanks            string
	SkipLines         uint
	NoQuotes, RoundUp bool
	// KeysOnly reads a list of keys without numbers. Each line is one key, unless KeyColumn is set.
	KeysOnly bool
}

// Check validates the options.
func (o Options) Check() error {
	_, unknown := htmlindex.Get(o.Encoding)
	switch {
	case unknown != nil && o.Encoding != "" && o.Encoding != binaryEncoding:
		return fmt.Errorf("--encoding %q: want a name such as utf-8, utf-16le, gbk, big5, windows-1252 or binary", o.Encoding)
	case o.NextColumn != "" && o.ValueColumn != "":
		return errors.New("want either --value-column or --next-column")
	case o.KeySeparator != "" && o.KeySeparator != DefaultKeySeparator && !strings.Contains(o.KeyColumn, ","):
		return errors.New("--key-separator needs several columns in --key-column, such as shop_id,year")
	case o.Delimiter != "" && delimiterOf(o.Delimiter) == "":
		return fmt.Errorf("--delimiter %q: want comma, tab, semicolon or pipe", o.Delimiter)
	case !slices.Contains([]string{"", textKeys, integerKeys, escapedKeys}, o.KeyFormat):
		return fmt.Errorf("--key-format %q: want text, integer or escaped", o.KeyFormat)
	case !slices.Contains([]string{"", keepBlanks, trimBlanks}, o.Blanks):
		return fmt.Errorf("--blanks %q: want keep or trim", o.Blanks)
	case o.DecimalMark != "" && notations[o.DecimalMark] == nil:
		return fmt.Errorf(`--decimal-mark %q: want "." or ","`, o.DecimalMark)
	}
	return nil
}

// Row is one counter and its value. The counter is a key, or a field of a Redis hash if IsField is
// set.
type Row struct {
	Key, Field string
	IsField    bool
	Number     int64
	// Fingerprint replaces Key in a row that seqctl export wrote for a counter whose name it did not know.
	Fingerprint string
	// LikeFingerprintOf names a space if Key looks like one of its fingerprints, and the file does not say
	// which of the two it is.
	LikeFingerprintOf string
	// Line is 0 for a row that does not come from a file.
	Line int
	// Bytes estimates the memory that the row keeps in use, as its strings may be parts of a long line.
	Bytes int
	// Identity is a hash of the other columns that may identify a counter. Rows with the same key and
	// different identities are probably different counters.
	Identity uint64
	// Err is the reason why the row is invalid, or nil.
	Err error
	// Warning is nil unless the exporting tool may have altered the key. Reader does not
	// try to repair such a key.
	Warning error
	// Guess is nil unless the file leaves open which key it means, and Key is only the likelier reading. It
	// names the key and the remedy.
	Guess error
}

// Reader reads the rows of a file.
type Reader struct {
	options Options
	lines   *lines
	dialect

	titles []line
	// r.shape is the row that determines the number of columns: the header, or the first data row
	// if there is no header.
	header, shape record
	// key, field and value are column indexes, or -1.
	key, field, value int
	// moreKeys holds the key's columns after the first, which the user chose as moreKeyChoices.
	moreKeys       []int
	moreKeyChoices []string
	// identifying holds the columns of Row.Identity.
	identifying []int
	uids        bool
	// A table is wide if it has more than two columns, and exported if seqctl export wrote its
	// header.
	wide, exported, quotesUnusual bool
	// isNext is true if the value column holds the next number to issue.
	isNext bool
	// mayHoldIDs is true if the value column was inferred, and its name also fits IDs or times.
	mayHoldIDs bool
	// aligned is true if the table has horizontal rules, as printed by psql.
	aligned bool

	padded bool
	// unterminated is true if the latest row has no line break.
	unterminated bool
	sum          int64
}

// NewReader detects the layout from the first lines.
func NewReader(in io.Reader, o Options) (*Reader, error) {
	text, err := decode(in, o.Encoding)
	if err != nil {
		return nil, err
	}
	split := splitLine
	if o.KeyFormat == escapedKeys {
		split = splitAtLineFeed
	}
	r := &Reader{options: o, lines: newLines(text, o.Encoding == binaryEncoding, split), field: -1, value: -1}
	r.options.ValueColumn, r.isNext = cmp.Or(o.NextColumn, o.ValueColumn), o.NextColumn != ""
	r.dialect = dialect{"\n", !o.NoQuotes && o.KeyFormat != escapedKeys, o.KeysOnly}
	for range o.SkipLines {
		if _, ok := r.lines.next(); !ok {
			break
		}
	}
	head := r.lines.peek()
	if r.isList() && len(head) > 0 && strings.TrimSpace(head[0].text) == keyHeader+","+fieldHeader {
		r.options.KeyColumn = keyHeader
	}
	if r.lines.err != nil || r.isList() {
		return r, r.lines.err
	}
	r.moreKeyChoices = r.splitKeyColumns(head)
	return r, r.findLayout(head)
}

func (r *Reader) isList() bool { return r.options.KeysOnly && r.options.KeyColumn == "" }

// HasFields reports whether the table has a column of hash fields.
func (r *Reader) HasFields() bool { return r.field >= 0 }

// ListsSegments reports whether the table is that of a segment ID service such as Leaf or TinyID.
func (r *Reader) ListsSegments() bool {
	if r.value < 0 || normalize(r.header.at(r.value).text) != normalize("max_id") {
		return false
	}
	return slices.ContainsFunc(r.header.cells, func(c cell) bool {
		return slices.Contains([]string{normalize("biz_tag"), normalize("biz_type"), "step"}, normalize(c.text))
	})
}

// Each calls visit for every row, valid or not. Input without rows is an error.
func (r *Reader) Each(visit func(Row) error) error {
	empty, rows := errNoRows, 0
	for rec, ok := r.next(r.lines); ok; rec, ok = r.next(r.lines) {
		repeatsHeader := !r.options.KeysOnly && slices.EqualFunc(rec.cells, r.header.cells, sameCell)
		var row Row
		var err error
		switch {
		case rec.stated != "" && rec.stated == strconv.Itoa(rows):
			rows = 0
			continue
		case rec.stated != "":
			err = fmt.Errorf("the footer counts %s rows, but the table has %d: export it again, or remove the footer", rec.stated, rows)
			rows = 0
		case rec.number == r.header.number || repeatsHeader || slices.Contains(r.titles, rec.line):
			continue
		default:
			row, err = r.parse(rec)
			rows++
			end := r.lines.latest.text
			r.unterminated = !strings.HasSuffix(end, "\n") && !strings.HasSuffix(end, "\r")
		}
		row.Line, row.Err, empty = rec.number, err, nil
		row.Bytes = len(rec.text) + len(row.Key) + len(row.Field) // Quoted cells can span further lines.
		if err := visit(row); err != nil {
			return err
		}
	}
	return cmp.Or(r.lines.err, empty)
}

// leastLikeID is below every Unix time and Snowflake ID of recent decades, and above nearly all counters.
const leastLikeID = 1_000_000_000

// EndsWithinRow reports whether the last row lacks its line break, as it does if the export broke off. It is valid
// after Each.
func (r *Reader) EndsWithinRow() bool { return r.unterminated }

var totalLabel = regexp.MustCompile(`(?i)^((grand )?totals?|sum|合计|总计):?$`)

func (r *Reader) parse(rec record) (row Row, err error) {
	switch {
	case rec.err != nil:
		return row, rec.err
	case r.aligned && !strings.ContainsAny(rec.text[len(rec.text)-1:], "|\r\n"):
		return row, errors.New("the table ends in the middle of a line, so it may be truncated: export it again, or add the line break")
	case r.isList(), r.options.KeysOnly && r.HasFields() && len(rec.cells) == 1:
	case rec.number < r.shape.number:
		return row, fmt.Errorf("%.60q may be a title, a header or a data row: correct it, pass --skip-lines %d, or name the columns with --key-column and --value-column",
			strings.TrimSpace(rec.text), r.shape.number-1)
	case len(rec.cells) != len(r.shape.cells) && (r.wide || rec.width() != r.shape.width()), !r.wide && r.hasStrayCell(rec):
		advice := "quote text that contains a " + delimiterNames[r.delimiter]
		if len(rec.cells) < len(r.shape.cells) {
			advice = "add the missing ones"
		}
		return row, fmt.Errorf("%.60q does not have the columns of line %d: %s, or check --delimiter", strings.TrimSpace(rec.text), r.shape.number, advice)
	}
	key, field, value := rec.at(r.key), rec.at(r.field), rec.at(r.value)
	exported := r.exported && !value.quoted
	r.padded = r.padded || (key.isPadded() && !r.keepsBlanks())
	if key.text == "" && !r.options.KeysOnly {
		column := slices.IndexFunc(r.header.cells, func(c cell) bool { return strings.EqualFold(c.text, fingerprintHeader) })
		row.Fingerprint = rec.at(column).text
	}
	if space := spaceOfFingerprint(key.text); space != "" && !r.options.KeysOnly {
		if normalize(r.header.at(r.key).text) == fingerprintHeader {
			row.Fingerprint = key.text
		} else if !exported || !key.quoted && !strings.Contains(r.header.text, fingerprintHeader) {
			// Writer quotes a name that looks like this, and gives fingerprints a column of their own.
			row.LikeFingerprintOf = space
		}
	}
	if row.Fingerprint == "" {
		row.Key, err = r.parseKey(key, exported && key.quoted)
	}
	if err != nil && key.text != "" && r.isList() && r.options.KeyFormat == "" {
		row.Key, row.Warning, err = key.text, err, nil
	}
	if err == nil && len(r.moreKeys) > 0 {
		row.Key, err = r.appendKeyParts(row.Key, rec)
	}
	if err != nil {
		return row, err
	}
	if row.IsField = field.text != "" || (exported || r.keysOnly) && field.quoted; row.IsField {
		if row.Field, err = r.parseKey(field, exported && field.quoted); err != nil {
			return row, err
		}
	}
	if r.options.KeysOnly {
		return row, nil
	}
	row.Identity = r.identityOf(rec)
	if row.Fingerprint == "" {
		row.Guess = r.guessIn(rec)
	}
	if row.Number, err = parseNumber(strings.TrimSpace(value.text), r.options.DecimalMark, r.options.RoundUp); err != nil {
		if r.header.cells == nil && isPosition(key.text) && letter.MatchString(value.text) {
			err = fmt.Errorf("%w: if the columns are swapped, pass --key-column %d", err, r.value+1)
		}
		if r.options.KeyFormat == escapedKeys && strings.HasPrefix(value.text, `"`) {
			err = fmt.Errorf("%w: %s", err, csvRemedy)
		}
		return row, fmt.Errorf("key %.60q has %.40q, which %w", cmp.Or(row.Key, row.Fingerprint), value.text, err)
	}
	if r.mayHoldIDs && row.Number >= leastLikeID {
		return row, fmt.Errorf("key %.60q has %d in %s, which looks like an ID or a time: if it is the last issued number, pass --value-column %d",
			row.Key, row.Number, r.columnName(r.value), r.value+1)
	}
	if r.sum > 0 && row.Number == r.sum && totalLabel.MatchString(row.Key) && !r.options.TakesKeysLiterally() && !(exported && key.quoted) {
		return row, fmt.Errorf("%q is the sum of the rows above: remove it, or if it is a key, pass %s", row.Key, r.LiteralFlag())
	}
	if r.sum += row.Number; r.isNext {
		row.Number = max(0, row.Number-1)
	}
	return row, nil
}

func (r *Reader) hasStrayCell(rec record) bool {
	for i, c := range rec.cells {
		if c.text != "" && i != r.key && i != r.value && r.shape.at(i).text == "" {
			return true
		}
	}
	return false
}

// HidesBlanks reports whether the table is padded for display, which hides any spaces at the end of a key, and the
// user has not said how to read them. It is valid after Each.
func (r *Reader) HidesBlanks() bool { return (r.aligned || r.padded) && r.options.Blanks == "" }

// IsExport reports whether the table has the header that seqctl export writes.
func (r *Reader) IsExport() bool { return r.exported }
