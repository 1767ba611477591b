package msglog

import (
	"context"
	"database/sql"
	"math/bits"
	"math/rand/v2"
	"regexp"
	"strconv"
	"strings"
)

// A statement's text must not depend on the exact length of a list. Drivers such as pgx keep each
// text prepared on each connection, and the server keeps its plan: hundreds of texts take hundreds
// of megabytes. PostgreSQL therefore gets lists as arrays. The other databases get them padded to
// one of a few lengths.

// listMax is the longest list in one statement. SQLite allows no more terms in a UNION.
const listMax = 500

// arrayMax is the longest list in one statement on PostgreSQL.
const arrayMax = 50_000

// These are the placeholders of arrays on PostgreSQL. The subquery hides an array's length. If the planner
// saw that an array is short, it would plan the statement anew each time, which costs more than running it.
const (
	textArray   = "(SELECT CAST(CAST(? AS TEXT) AS TEXT[]))"
	numberArray = "(SELECT CAST(CAST(? AS TEXT) AS BIGINT[]))"
)

// perQuery returns how many positions one query of forEach can take.
func (l *Log) perQuery() int {
	if l.cfg.Dialect == PostgreSQL {
		return arrayMax
	}
	return listMax
}

// paddedLength returns the power of two at or above n, up to listMax.
func paddedLength(n int) int { return min(1<<bits.Len(uint(n-1)), listMax) }

// spanTable returns the end of a SELECT statement, after FROM, that yields a row per span. Its
// columns are column1 (the index), column2 (the conversation), column3 (the number) and column4
// (the last number).
func (l *Log) spanTable(spans []span) (from string, args []any) {
	// A single row is cheaper without arrays.
	if l.cfg.Dialect == PostgreSQL && len(spans) > 1 {
		const arrays = textArray + ", " + numberArray + ", " + numberArray
		return "(SELECT n - 1 column1, c column2, s column3, l column4 FROM unnest(" + arrays + ") WITH ORDINALITY u(c, s, l, n)) v", []any{
			array(spans, func(s span) string { return s.conversation }),
			array(spans, func(s span) string { return strconv.FormatInt(s.seq, 10) }),
			array(spans, func(s span) string { return strconv.FormatInt(s.last, 10) }),
		}
	}
	for i, s := range spans {
		args = append(args, i, s.conversation, s.seq, s.last)
	}
	return l.paddedTable("CAST(? AS BIGINT)", "CAST(? AS SIGNED) column4", "", args, -1, "", 0, 0)
}

// paddedTable returns a table whose rows are in args. Each row begins with an index, a conversation and a
// number. The caller gives the placeholders of the other columns, in the standard form and in MySQL's,
// and any text that ends MySQL's union. The padding is a row with a negative index, which the table leaves out.
func (l *Log) paddedTable(columns, mysqlColumns, mysqlEnd string, args []any, padding ...any) (from string, padded []any) {
	length := paddedLength(len(args) / len(padding))
	for len(args) < length*len(padding) {
		args = append(args, padding...)
	}
	rows := "VALUES " + repeat("(CAST(? AS BIGINT), CAST(? AS TEXT), CAST(? AS BIGINT), "+columns+")", ", ", length)
	if l.cfg.Dialect == MySQL {
		const start = "SELECT CAST(? AS SIGNED) column1, CAST(? AS BINARY) column2, CAST(? AS SIGNED) column3, "
		rows = repeat(start+mysqlColumns, " UNION ALL ", length) + mysqlEnd
	}
	return "(SELECT * FROM (" + rows + ") padded WHERE column1 >= 0) v", args
}

var positionColumn = regexp.MustCompile(`\bcolumn[1234]\b`)

// forEach returns a query that runs a selection for each span, which it refers to by the columns of
// spanTable. The query may repeat the last span, with 0 in column4.
func (l *Log) forEach(selection string, spans []span) (query string, args []any) {
	if l.cfg.Dialect == PostgreSQL {
		from, args := l.spanTable(spans)
		// Without the qualifier, a column that the application has added to the table could take the place of ours.
		return "SELECT selected.* FROM " + from + ", LATERAL (" + positionColumn.ReplaceAllString(selection, "v.$0") + ") selected", args
	}
	// SQLite has no LATERAL, and MySQL cannot seek to a range whose bound comes from the outer query.
	columns, length := positionColumn.FindAllString(selection, -1), paddedLength(len(spans))
	for place := range length {
		i := min(place, len(spans)-1)
		s := spans[i]
		if place > i {
			s.last = 0
		}
		values := [...]any{i, s.conversation, s.seq, s.last}
		for _, column := range columns {
			args = append(args, values[column[len("column")]-'1'])
		}
	}
	return repeat(positionColumn.ReplaceAllString(selection, "?"), " UNION ALL ", length), args
}

// queryEach runs a selection of forEach, for at most perQuery spans at a time. scan gets the index of its query's first span.
func (l *Log) queryEach(ctx context.Context, q querier, selection string, spans []span, perQuery int, scan func(first int, rows *sql.Rows) error) error {
	for first := 0; first < len(spans); first += perQuery {
		query, args := l.forEach(selection, spans[first:min(first+perQuery, len(spans))])
		if err := l.query(ctx, q, query, args, func(rows *sql.Rows) error { return scan(first, rows) }); err != nil {
			return err
		}
	}
	return nil
}

// convert returns the result of f for each item.
func convert[From, To any](items []From, f func(From) To) []To {
	results := make([]To, len(items))
	for i, item := range items {
		results[i] = f(item)
	}
	return results
}

// randomPart returns some consecutive items of a list, and at least one.
func randomPart[T any](items []T) []T {
	items = items[rand.IntN(len(items)):]
	return items[:1+rand.IntN(len(items))]
}

var escapeElement = strings.NewReplacer(`\`, `\\`, `"`, `\"`)

// array returns PostgreSQL's text form of an array, because database/sql has no portable way to
// pass a slice.
func array[T any](items []T, text func(T) string) string {
	return nullableArray(items, func(item T) (string, bool) { return text(item), true })
}

// nullableArray is like array, with NULL for the items that have no text.
func nullableArray[T any](items []T, text func(T) (string, bool)) string {
	elements := make([]string, len(items))
	for i, item := range items {
		elements[i] = "NULL"
		if element, ok := text(item); ok {
			elements[i] = `"` + escapeElement.Replace(element) + `"`
		}
	}
	return "{" + strings.Join(elements, ",") + "}"
}

// repeat joins n copies of an SQL fragment.
func repeat(fragment, separator string, n int) string {
	return fragment + strings.Repeat(separator+fragment, n-1)
}
