package msglog

import (
	"math/bits"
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
	return l.paddedTable("CAST(? AS BIGINT)", "CAST(? AS SIGNED) column4", args, -1, "", 0, 0)
}

// messageTable is like spanTable for the messages of a batch. Its column4 is the ID, and column5 the body.
func (l *Log) messageTable(tickets []*ticket) (from string, args []any) {
	if l.cfg.Dialect != PostgreSQL {
		for i, t := range tickets {
			args = append(args, i, t.conversation, t.seq, t.content.id, t.content.body)
		}
		return l.paddedTable("?, ?", "CAST(? AS BINARY) column4, CAST(? AS BINARY) column5", args, -1, "", 0, "", nil)
	}
	// The text of an array would double the bodies' size. They are joined instead, and a length of -1 means NULL.
	bodies, offsets := []byte{}, map[*content]int{}
	for _, t := range tickets {
		if _, ok := offsets[t.content]; !ok {
			offsets[t.content] = len(bodies)
			bodies = append(bodies, t.content.body...)
		}
	}
	const body = "CASE WHEN l >= 0 THEN SUBSTR(CAST(? AS BYTEA), CAST(o AS INT) + 1, CAST(l AS INT)) END"
	const arrays = textArray + ", " + numberArray + ", " + textArray + ", " + numberArray + ", " + numberArray
	return "(SELECT c column2, s column3, i column4, " + body + " column5 FROM unnest(" + arrays + ") u(c, s, i, o, l)) v", []any{
		bodies,
		array(tickets, func(t *ticket) string { return t.conversation }),
		array(tickets, func(t *ticket) string { return strconv.FormatInt(t.seq, 10) }),
		array(tickets, func(t *ticket) string { return t.content.id }),
		array(tickets, func(t *ticket) string { return strconv.Itoa(offsets[t.content]) }),
		array(tickets, func(t *ticket) string {
			if t.content.body == nil {
				return "-1"
			}
			return strconv.Itoa(len(t.content.body))
		}),
	}
}

// paddedTable returns a table whose rows are in args. Each row begins with an index, a conversation and a
// number. The caller gives the placeholders of the other columns, in the standard form and in MySQL's.
// The padding is a row with a negative index, which the table leaves out.
func (l *Log) paddedTable(columns, mysqlColumns string, args []any, padding ...any) (from string, padded []any) {
	length := paddedLength(len(args) / len(padding))
	for len(args) < length*len(padding) {
		args = append(args, padding...)
	}
	rows := "VALUES " + repeat("(CAST(? AS BIGINT), CAST(? AS TEXT), CAST(? AS BIGINT), "+columns+")", ", ", length)
	if l.cfg.Dialect == MySQL {
		const start = "SELECT CAST(? AS SIGNED) column1, CAST(? AS BINARY) column2, CAST(? AS SIGNED) column3, "
		rows = repeat(start+mysqlColumns, " UNION ALL ", length)
	}
	return "(SELECT * FROM (" + rows + ") padded WHERE column1 >= 0) v", args
}

var positionColumn = regexp.MustCompile(`column[1234]`)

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
		for _, column := range columns {
			switch column {
			case "column1":
				args = append(args, i)
			case "column2":
				args = append(args, s.conversation)
			case "column3":
				args = append(args, s.seq)
			default:
				args = append(args, s.last)
			}
		}
	}
	return repeat(positionColumn.ReplaceAllString(selection, "?"), " UNION ALL ", length), args
}

// messagesWithID returns the end of a SELECT statement, after FROM, that yields the messages with an
// ID in the conversations of the positions.
func (l *Log) messagesWithID(id string, positions []position) (from string, args []any) {
	if l.cfg.Dialect == PostgreSQL {
		// The range and the order select the index of the IDs, also with stale statistics.
		const each = "unnest(CAST(CAST(? AS TEXT) AS TEXT[])) given(column2), LATERAL (SELECT conversation, seq, body FROM $T " +
			"WHERE conversation = given.column2 AND message_id BETWEEN ? AND ? ORDER BY message_id LIMIT 1) earlier"
		return each, []any{array(positions, func(p position) string { return p.conversation }), id, id}
	}
	args = []any{id}
	for i := range paddedLength(len(positions)) {
		args = append(args, positions[min(i, len(positions)-1)].conversation)
	}
	return "$T WHERE message_id = ? AND conversation IN (" + repeat("?", ", ", len(args)-1) + ")", args
}

// spansAt returns spans of one number each.
func spansAt(positions []position) []span {
	spans := make([]span, len(positions))
	for i, p := range positions {
		spans[i] = span{p, p.seq}
	}
	return spans
}

var escapeElement = strings.NewReplacer(`\`, `\\`, `"`, `\"`)

// array returns PostgreSQL's text form of an array, because database/sql has no portable way to
// pass a slice.
func array[T any](items []T, text func(T) string) string {
	elements := make([]string, len(items))
	for i, item := range items {
		elements[i] = `"` + escapeElement.Replace(text(item)) + `"`
	}
	return "{" + strings.Join(elements, ",") + "}"
}

// repeat joins n copies of an SQL fragment.
func repeat(fragment, separator string, n int) string {
	return fragment + strings.Repeat(separator+fragment, n-1)
}
