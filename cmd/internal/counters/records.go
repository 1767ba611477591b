package counters

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/seqsvr/seqsvr/internal/rediskey"
)

// encoding/csv cannot be used here: it turns CRLF inside a key into LF, does not
// report which fields were quoted, and has no limit on the size of a record.

type cell struct {
	text   string
	quoted bool
	// written is an unquoted cell before it was trimmed. It lacks only the line ending.
	written string
}

func (c cell) isPadded() bool { return !c.quoted && c.written != c.text }

func sameCell(a, b cell) bool { return a.text == b.text && a.quoted == b.quoted }

type record struct {
	line
	cells []cell
	err   error
	// stated is the row count in a footer line such as "(3 rows)". A footer has no cells.
	stated string
}

func (r record) at(column int) cell {
	if column < 0 || column >= len(r.cells) {
		return cell{}
	}
	return r.cells[column]
}

// width returns the number of cells, excluding trailing empty ones.
func (r record) width() int {
	n := len(r.cells)
	for n > 0 && r.cells[n-1].text == "" {
		n--
	}
	return n
}

func (r record) hasNumber() bool {
	return slices.ContainsFunc(r.cells, func(c cell) bool { return numberLike.MatchString(c.text) })
}

func (r record) looksLikeData() bool { return r.err == nil && r.width() >= 2 && r.hasNumber() }

var (
	// ruleLine is a horizontal line in the tables of psql, mysql and Markdown.
	ruleLine = regexp.MustCompile(`^[-+|: ]*-[: ]*[+|][: ]*-[-+|: ]*\s*$`)
	// footerLine is the row count below a table of psql or mysql.
	footerLine = regexp.MustCompile(`^(?:\((\d+) (?:rows?|行记录)\)|(\d+) rows? in set \(.*\))\s*$`)
	// frameLine matches a Markdown code fence or Excel's "sep=" line.
	frameLine = regexp.MustCompile("^(```\\w*|sep=.)\\s*$")
)

type dialect struct {
	// delimiter is "\n" for a list with a single column.
	delimiter string
	quotes    bool
	// keysOnly is set for a list of keys without numbers. In such a list, a pair of quotes is an
	// empty key, not a blank line.
	keysOnly bool
}

func (d dialect) next(l *lines) (record, bool) {
	var returns string // the lone carriage returns that were just skipped as blank lines
	for {
		ln, ok := l.next()
		if !ok {
			return record{}, false
		}
		if d.delimiter != "\n" && mayBeDecoration(ln.text) {
			if ruleLine.MatchString(ln.text) || frameLine.MatchString(ln.text) {
				continue
			}
			if count := footerLine.FindStringSubmatch(ln.text); count != nil {
				return record{line: ln, stated: count[1] + count[2]}, true
			}
		}
		if r := d.split(ln, l); r.err != nil || r.width() > 0 || d.keysOnly && r.at(0).quoted {
			if !strings.HasSuffix(ln.text, "\n") {
				returns = "" // They are this file's line endings.
			}
			if r.err == nil { // What was skipped may be the start of a key.
				r.cells[0].written = returns + r.cells[0].written
			}
			return r, l.err == nil
		}
		if returns += ln.text; !strings.HasSuffix(returns, "\r") || len(returns) > rediskey.MaxBytes {
			returns = ""
		}
	}
}

// mayBeDecoration is true for every rule, frame and footer line. It spares most rows those patterns.
func mayBeDecoration(text string) bool {
	return strings.ContainsAny(text, "+|(`=")
}

func (d dialect) all(head []line) (records []record) {
	l := &lines{pending: head}
	for r, ok := d.next(l); ok; r, ok = d.next(l) {
		if r.stated == "" {
			records = append(records, r)
		}
	}
	return records
}

func (d dialect) isPadding(r rune) bool { return unicode.IsSpace(r) && r != rune(d.delimiter[0]) }

// split parses a line into cells. It reads further lines from l while a quote is open.
func (d dialect) split(first line, l *lines) record {
	r := record{line: first, cells: make([]cell, 0, 2)}
	rest, size := first.text, len(first.text)
	for more := true; more; {
		var text string
		inside, quoted := strings.CutPrefix(strings.TrimLeftFunc(rest, d.isPadding), `"`)
		if !quoted || !d.quotes {
			text, rest, more = strings.Cut(rest, d.delimiter)
			if !more {
				text = strings.TrimSuffix(strings.TrimSuffix(text, "\n"), "\r")
			}
			r.cells = append(r.cells, cell{text: strings.TrimSpace(text), written: text})
			continue
		}
		var content strings.Builder
		for {
			var closed bool
			text, inside, closed = strings.Cut(inside, `"`)
			content.WriteString(text)
			if closed && !strings.HasPrefix(inside, `"`) {
				break
			}
			if closed {
				content.WriteByte('"')
				inside = inside[1:]
				continue
			}
			ln, ok := l.next()
			if inside, size = ln.text, size+len(ln.text); !ok || size > MaxRowBytes {
				where := "before the end of the input"
				if ok {
					where = fmt.Sprintf("within the limit of %d MiB", MaxRowBytes>>20)
				}
				r.err = fmt.Errorf("line %d: a quote is not closed %s: if it is part of the text, pass --no-quotes", first.number, where)
				if l.err == nil {
					l.err = r.err
				}
				return r
			}
		}
		if text, rest, more = strings.Cut(inside, d.delimiter); strings.TrimSpace(text) != "" {
			r.err = errors.New("text follows a closing quote: if quotes are part of the text, pass --no-quotes")
		}
		r.cells = append(r.cells, cell{text: content.String(), quoted: true})
	}
	return r
}
