package msglog

import (
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// This file classifies the errors of databases. The package imports no driver, so it cannot use their error types.
// An error that it does not recognise counts as temporary.

// code is what an error has of an SQLSTATE, and of MySQL's or SQLite's error number.
type code struct {
	state  string
	number int
}

const (
	sqliteError, sqliteBusy, sqliteReadOnly = 1, 5, 8
	sqliteTooBig, sqliteConstraint          = 18, 19
)

var mysqlCode = regexp.MustCompile(`Error (\d{4})(?: \((\w{5})\))?:`)

func (l *Log) codeOf(err error) (c code) {
	var stated interface{ SQLState() string }
	var numbered interface{ Code() int }
	switch {
	case err == nil:
	case errors.As(err, &stated):
		c.state = stated.SQLState()
	case l.cfg.Dialect == MySQL:
		if found := mysqlCode.FindStringSubmatch(err.Error()); found != nil {
			c.number, _ = strconv.Atoi(found[1]) // It has only digits.
			c.state = found[2]
		}
	case errors.As(err, &numbered):
		c.number = numbered.Code() & 0xff // The other bits refine SQLite's code.
	case reflect.TypeOf(err).Kind() == reflect.Struct: // mattn/go-sqlite3 has the code only in a field.
		if field := reflect.ValueOf(err).FieldByName("Code"); field.CanInt() {
			c.number = int(field.Int())
		}
	}
	return c
}

func (c code) hasState(prefixes ...string) bool {
	return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(c.state, prefix) })
}

func mentions(err error, texts ...string) bool {
	return err != nil && slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(err.Error(), text) })
}

// isLocked reports whether a statement gave up waiting for another transaction. The caller retries after a pause.
// The text counts only if there is no code, because it may quote a user's value.
func (l *Log) isLocked(err error) bool {
	c := l.codeOf(err)
	if c == (code{}) {
		return mentions(err, "lock timeout", "database is locked")
	}
	return c.state == "55P03" || slices.Contains([]int{1205, 3572, sqliteBusy}, c.number)
}

// isRejection reports whether the database has refused a run's row for its values: by a type, a constraint or a trigger.
//
// The application drops such a message, so a fault of the whole table must not count. A NULL is such a fault, because the
// columns of an entry are nullable. So are a missing partition, and an exhausted sequence (2200H, or a duplicate of the
// largest INT). So is a duplicate key that changes with each attempt, because it comes from a sequence that is behind the table.
func (l *Log) isRejection(err error, r *run) bool {
	if _, ok := errors.AsType[fenceError](err); ok {
		return false
	}
	c := l.codeOf(err)
	switch l.cfg.Dialect {
	case MySQL:
		// The numbers are those of a truncated value, an incorrect value and a CHECK, which have no SQLSTATE of their own.
		ofTable := c.number == 1048 || mentions(err, "Duplicate entry '2147483647'", "Duplicate entry '4294967295'")
		return c.hasState("22", "23", "45") && !ofTable || slices.Contains([]int{1265, 1366, 3819}, c.number) ||
			mentions(err, "max_allowed_packet", "packet for query is too large")
	case SQLite:
		return c.number == sqliteTooBig || c.number == sqliteConstraint && !mentions(err, "NOT NULL constraint failed")
	}
	tooLarge := c.state == "54001" || c.state == "54000" && mentions(err, "index row")
	keyChanges := c.state == "23505" && r.suspect == r.messages[r.next()[0]].Entry && !reflect.DeepEqual(err, r.why) // Only a field has the key.
	ofTable := keyChanges || c.hasState("23502", "2200H") || c.state == "23514" && mentions(err, "no partition of relation")
	return tooLarge || c.hasState("22", "23", "P0001") && !ofTable
}

// withNeeds says what the table needs, if the server has refused a statement. An outage is not the table's fault.
func (l *Log) withNeeds(err error, needs string) error {
	// The states are those of a wrong name or right, a read-only transaction, and an unsupported object. 1290 is read_only.
	if c := l.codeOf(err); c.hasState("42", "3F", "25", "0A", "55000") || slices.Contains([]int{1290, sqliteError, sqliteReadOnly}, c.number) {
		return fmt.Errorf("it needs %s: %w", needs, err)
	}
	return err
}
