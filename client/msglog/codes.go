package msglog

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// This file reads the codes of database errors. It never reads their texts, which depend on the server's language and
// may quote a user's value. No code tells whether a message is at fault; refusal.go asks the table.

// code is what an error has of an SQLSTATE, and of MySQL's or SQLite's error number.
type code struct {
	state  string
	number int
}

const sqliteError, sqliteBusy, sqliteReadOnly, sqliteSchema = 1, 5, 8, 17

// codeOf returns the zero code for an error that is not the database's answer. The package imports no driver, so it
// finds the drivers' methods and fields by their names.
func codeOf(err error) code {
	for ; err != nil; err = errors.Unwrap(err) {
		if stated, ok := err.(interface{ SQLState() string }); ok {
			return code{state: stated.SQLState()}
		}
		if numbered, ok := err.(interface{ Code() int }); ok {
			return code{number: numbered.Code() & 0xff} // The other bits refine SQLite's code.
		}
		if fields := reflect.Indirect(reflect.ValueOf(err)); fields.Kind() == reflect.Struct {
			if number, state := fields.FieldByName("Number"), fields.FieldByName("SQLState"); number.CanUint() && state.IsValid() {
				return code{fmt.Sprintf("%s", state), int(number.Uint())} // go-sql-driver/mysql
			}
			if number := fields.FieldByName("Code"); number.CanInt() {
				return code{number: int(number.Int())} // mattn/go-sqlite3
			}
		}
	}
	return code{}
}

func (c code) hasState(prefixes ...string) bool {
	return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(c.state, prefix) })
}

// isLocked reports whether a statement gave up waiting for another transaction. The caller retries after a pause.
func isLocked(err error) bool {
	c := codeOf(err)
	return c.state == "55P03" || slices.Contains([]int{1205, 3572, sqliteBusy}, c.number)
}

// isTransient reports whether an error is of a standard kind that passes, whatever the rows are.
func isTransient(err error) bool {
	c := codeOf(err)
	if c.state == "" { // SQLite's numbers in this range are about locks, memory and files. Without a code, the connection has failed.
		return c.number == 0 || c.number >= sqliteBusy && c.number <= sqliteSchema
	}
	// The states are those of a lost connection, a read-only server, a lost statement, a deadlock, exhausted resources, an
	// interruption and a failed disk. MySQL gives a full disk, a lack of memory and a read-only server only a number.
	return isLocked(err) || c.hasState("08", "25", "26", "40", "53", "57", "58", "70", "HY001") ||
		slices.Contains([]int{1021, 1030, 1041, 1114, 1180, 1206, 1290, 1836}, c.number)
}

// withNeeds says what the table needs, if the server has refused a statement. An outage is not the table's fault.
func withNeeds(err error, needs string) error {
	// The states are those of a wrong name or right, a read-only transaction, and an unsupported object. 1290 is read_only.
	if c := codeOf(err); c.hasState("42", "3F", "25", "0A", "55000") || slices.Contains([]int{1290, sqliteError, sqliteReadOnly}, c.number) {
		return fmt.Errorf("it needs %s: %w", needs, err)
	}
	return err
}
