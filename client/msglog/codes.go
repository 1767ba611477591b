package msglog

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// This file reads the codes of database errors. It never reads their texts, which depend on the server's language and
// may quote a user's value. No code proves that a message is at fault, so refusal.go asks the table too.

// code is what an error has of an SQLSTATE, and of MySQL's or SQLite's error number.
type code struct {
	state  string
	number int
	// routine is the function of the PostgreSQL server that has raised the error. It tells apart errors with the same state.
	routine string
}

// These are SQLite's result codes. Those from sqliteBusy to sqliteSchema are about locks, memory and files.
const (
	sqliteError      = 1
	sqliteBusy       = 5
	sqliteReadOnly   = 8
	sqliteSchema     = 17
	sqliteTooBig     = 18
	sqliteConstraint = 19 // This includes a trigger's RAISE.
	sqliteMismatch   = 20
)

// These are error numbers of MySQL and MariaDB.
const (
	mysqlAmbiguous   = 1052 // A query's column could be that of several tables.
	mysqlLockTimeout = 1205
	mysqlReadOnly    = 1290
	mysqlLockedNow   = 3572 // NOWAIT has met a lock.
)

// transientStates begin the SQLSTATEs of the errors that pass, whatever the rows are.
var transientStates = []string{
	"08",    // The connection is lost.
	"25",    // The server is read-only.
	"26",    // A prepared statement is lost.
	"40",    // The transaction was rolled back, as after a deadlock.
	"53",    // The disk or the memory is full.
	"57",    // An operator or a timeout has interrupted the statement.
	"58",    // The disk has failed.
	"70",    // MySQL has interrupted the statement.
	"HY001", // MySQL is out of memory.
}

// transientNumbers are such errors to which MySQL gives only its general state.
var transientNumbers = []int{
	1021, // The disk is full.
	1030, // The storage engine has failed.
	1041, // The server is out of memory.
	1114, // The table is full.
	1180, // The commit has failed.
	1206, // The lock table is full.
	1836, // The storage engine is read-only.
	mysqlReadOnly,
}

// rowStates begin the SQLSTATEs of the errors that a row's own values can cause.
var rowStates = []string{
	"22",    // A value is invalid.
	"23",    // A constraint is violated.
	"44",    // A view's check option is violated.
	"45",    // A trigger of MySQL has raised an exception.
	"P0",    // A trigger of PostgreSQL has raised an exception.
	"54000", // The row or its index entry is too large.
}

// rowNumbers are such errors to which MySQL gives another state.
var rowNumbers = []int{
	1118, // The row is too large.
	1265, // A value does not fit its column.
	1366, // A value is invalid for its column.
	1369, // A view's check option is violated.
	1644, // A trigger has raised an exception with a state of its own.
	3819, // A check constraint is violated.
}

// codeOf returns the zero code for an error that is not the database's answer. The package imports no driver, so it
// finds the drivers' methods and fields by their names.
func codeOf(err error) code {
	for ; err != nil; err = errors.Unwrap(err) {
		if stated, ok := err.(interface{ SQLState() string }); ok { // pgx and lib/pq
			c := code{state: stated.SQLState()}
			if routine := fieldOf(err, "Routine"); routine.Kind() == reflect.String {
				c.routine = routine.String()
			}
			return c
		}
		if numbered, ok := err.(interface{ Code() int }); ok { // modernc.org/sqlite
			return code{number: numbered.Code() & 0xff} // The other bits refine SQLite's code.
		}
		if number, state := fieldOf(err, "Number"), fieldOf(err, "SQLState"); number.CanUint() && state.IsValid() { // go-sql-driver/mysql
			return code{state: fmt.Sprintf("%s", state), number: int(number.Uint())}
		}
		if number := fieldOf(err, "Code"); number.CanInt() { // mattn/go-sqlite3
			return code{number: int(number.Int())}
		}
	}
	return code{}
}

// fieldOf returns the zero Value if the error has no such field.
func fieldOf(err error, name string) reflect.Value {
	if fields := reflect.Indirect(reflect.ValueOf(err)); fields.Kind() == reflect.Struct {
		return fields.FieldByName(name)
	}
	return reflect.Value{}
}

func (c code) hasState(prefixes ...string) bool {
	return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(c.state, prefix) })
}

// isLocked reports whether a statement gave up waiting for another transaction. The caller retries after a pause.
func isLocked(err error) bool {
	c := codeOf(err)
	return c.state == "55P03" || slices.Contains([]int{mysqlLockTimeout, mysqlLockedNow, sqliteBusy}, c.number)
}

// isTransient reports whether an error is of a standard kind that passes, whatever the rows are.
func isTransient(err error) bool {
	c := codeOf(err)
	if c.state == "" { // Without a code, the connection has failed.
		return c.number == 0 || c.number >= sqliteBusy && c.number <= sqliteSchema
	}
	return isLocked(err) || c.hasState(transientStates...) || slices.Contains(transientNumbers, c.number)
}

// blamesRow reports whether an error is of a kind that a row's own values can cause. An unknown error is not, because
// it may come from code that only messages reach, and it is better to hold a message up than to drop it.
func blamesRow(err error) bool {
	c := codeOf(err)
	switch {
	case isTransient(err): // A trigger may raise such an error too.
		return false
	case c.state == "":
		// SQLite's general code has bad data and wrong names. It compiles all triggers with the insert, so a wrong name fails a void too.
		return slices.Contains([]int{sqliteError, sqliteTooBig, sqliteConstraint, sqliteMismatch}, c.number)
	case c.routine == "ExecFindPartition", c.state == "2200H": // A missing partition and an exhausted sequence have a row's state.
		return false
	case c.number == mysqlAmbiguous: // So has this fault of a trigger's query.
		return false
	case c.routine == "exec_stmt_raise": // A trigger may choose any state.
		return true
	case c.routine == "ExecWithCheckOptions": // A policy has the state of a missing right.
		return true
	}
	return c.hasState(rowStates...) || slices.Contains(rowNumbers, c.number)
}

// withNeeds says what the table needs, if the server has refused a statement. An outage is not the table's fault.
func withNeeds(err error, needs string) error {
	// The states are those of a wrong name or right, a read-only transaction, and an unsupported object.
	if c := codeOf(err); c.hasState("42", "3F", "25", "0A", "55000") || slices.Contains([]int{mysqlReadOnly, sqliteError, sqliteReadOnly}, c.number) {
		return fmt.Errorf("it needs %s: %w", needs, err)
	}
	return err
}
