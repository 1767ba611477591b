package msglog

import (
	"cmp"
	"database/sql"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// This file puts the application's own columns, and its condition for visible messages, into the statements.

// columnsMax keeps the longest insert within SQLite's limit of parameters.
const columnsMax = 32

var (
	columnName = regexp.MustCompile(`^[A-Za-z_]\w*$`)
	logColumns = []string{"conversation", "seq", "last_seq", "created_ms", "message_id", "body"}
)

// checkColumns validates Config.Columns and Config.Visible.
func (cfg Config) checkColumns() error {
	if len(cfg.Columns) > columnsMax {
		return fmt.Errorf("Config.Columns has %d names: want at most %d", len(cfg.Columns), columnsMax)
	}
	taken := slices.Clone(logColumns)
	for _, name := range cfg.Columns {
		switch {
		case !columnName.MatchString(name):
			return fmt.Errorf("column %q: want a name of letters, digits and underscores", name)
		case slices.Contains(taken, strings.ToLower(name)), positionColumn.MatchString(name):
			return fmt.Errorf("column %q: it is listed twice, or the log uses that name itself", name)
		}
		taken = append(taken, strings.ToLower(name))
	}
	if strings.ContainsAny(cfg.Visible, "?$;") || strings.Contains(cfg.Visible, "--") || positionColumn.MatchString(cfg.Visible) {
		return fmt.Errorf("the condition %q: want a constant one, without ?, $, ;, -- and the names column1 to column4", cfg.Visible)
	}
	return nil
}

// isMessage is an SQL condition that excludes placeholders. With "message_id IS NOT NULL" alone, a
// planner may choose the index of the IDs, and sort the whole conversation. The second term is
// true for every message, and needs a column that this index lacks.
const isMessage = "COALESCE(message_id, '') <> '' AND last_seq <> 0"

// isVisible returns the condition of Config.Visible.
func (l *Log) isVisible() string { return "(" + cmp.Or(l.cfg.Visible, "TRUE") + ")" }

// ownColumns returns the quoted names of Config.Columns. Without quotes, PostgreSQL would read "user" as a function.
func (l *Log) ownColumns() (quoted []string) {
	for _, name := range l.cfg.Columns {
		quoted = append(quoted, l.dialect.quote+name+l.dialect.quote)
	}
	return quoted
}

// payload returns the selection of the body and the own columns, as scanRow expects them. If wrap is not nil,
// it changes the expression of each.
func (l *Log) payload(wrap func(expression string) string) string {
	selection := l.payloadExpressions()
	for i, expression := range selection {
		if wrap != nil {
			expression = wrap(expression)
		}
		selection[i] = expression + " AS payload" + strconv.Itoa(i)
	}
	return strings.Join(selection, ", ")
}

func (l *Log) payloadExpressions() []string {
	expressions := []string{"body"}
	for _, column := range l.ownColumns() {
		expressions = append(expressions, fmt.Sprintf(l.dialect.asText, column))
	}
	return expressions
}

// noPayload is like payload with empty values, which avoids transferring the real ones.
func (l *Log) noPayload() string {
	return l.payload(func(expression string) string { return "SUBSTR(" + expression + ", 1, 0)" })
}

// payloadLength returns an SQL expression for about the payloadSize of a row.
func (l *Log) payloadLength() string {
	return "COALESCE(LENGTH(" + strings.Join(l.payloadExpressions(), "), 0) + COALESCE(LENGTH(") + "), 0)"
}

func (e *Entry) size() int { return payloadSize(e.Body, e.Columns) }

func payloadSize(body []byte, columns map[string]string) int {
	size := len(body)
	for _, value := range columns {
		size += len(value)
	}
	return size
}

// rowColumns begins the selection that scanRow expects. A payload follows it.
const rowColumns = "seq, last_seq, created_ms, message_id, "

// scanRow reads a row that has some leading columns, then rowColumns, and then a payload.
func (l *Log) scanRow(rows *sql.Rows, leading ...any) (r row, err error) {
	var id sql.NullString
	var created int64
	values, targets := nullStrings(len(l.cfg.Columns))
	if err := rows.Scan(slices.Concat(leading, []any{&r.Seq, &r.last, &created, &id, &r.Body}, targets)...); err != nil {
		return r, err
	}
	r.ID, r.Time = id.String, time.UnixMilli(created)
	for i, value := range values {
		if !value.Valid {
			continue
		}
		if r.Columns == nil {
			r.Columns = make(map[string]string, len(values))
		}
		r.Columns[l.cfg.Columns[i]] = value.String
	}
	return r, nil
}

// nullStrings returns n values, and the arguments of Rows.Scan for them.
func nullStrings(n int) (values []sql.NullString, targets []any) {
	values = make([]sql.NullString, n)
	for i := range values {
		targets = append(targets, &values[i])
	}
	return values, targets
}
