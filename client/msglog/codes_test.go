package msglog

import (
	"errors"
	"fmt"
	"io"
	"testing"
)

// These types have the shapes of the drivers' errors.
type (
	stateError struct {
		error
		Routine string
	}
	mysqlError struct {
		error
		Number   uint16
		SQLState [5]byte
	}
	sqliteFieldError struct {
		error
		Code int
	}
)

func (e stateError) SQLState() string { return e.Error() }

func TestOnlyTheCodeOfAnErrorCounts(t *testing.T) {
	misleading := errors.New("Error 1205 (HY000): lock timeout, database is locked")
	state := func(s string) error { return stateError{error: errors.New(s)} }
	mysql := func(number uint16, s string) error { return &mysqlError{misleading, number, [5]byte([]byte(s))} }
	for _, c := range []struct {
		err               error
		locked, transient bool
	}{
		{state("55P03"), true, true},
		{state("40P01"), false, true},
		{state("53100"), false, true},
		{state("57014"), false, true},
		{state("25006"), false, true},
		{state("22P02"), false, false},
		{state("42501"), false, false},
		{state("U0001"), false, false},
		{mysql(1205, "HY000"), true, true},
		{mysql(1213, "40001"), false, true},
		{mysql(1114, "HY000"), false, true},
		{mysql(1366, "HY000"), false, false},
		{mysql(30001, "45000"), false, false},
		{sqliteFieldError{misleading, 5}, true, true},
		{sqliteFieldError{misleading, 13}, false, true},
		{sqliteFieldError{misleading, 1}, false, false},
		{sqliteFieldError{misleading, 19}, false, false},
		{misleading, false, true},
		{io.EOF, false, true},
	} {
		err := fmt.Errorf("wrapped: %w", c.err)
		if isLocked(err) != c.locked || isTransient(err) != c.transient {
			t.Errorf("%#v: locked %t, transient %t", c.err, isLocked(err), isTransient(err))
		}
	}
}

func TestOnlyKnownCodesBlameARow(t *testing.T) {
	state := func(s, routine string) error { return stateError{errors.New(s), routine} }
	mysql := func(number uint16, s string) error { return &mysqlError{io.EOF, number, [5]byte([]byte(s))} }
	for want, errs := range map[bool][]error{
		true: {
			state("22P02", ""), state("23514", "ExecConstraints"), state("54000", ""), state("P0004", ""), state("U0001", "exec_stmt_raise"),
			state("42501", "ExecWithCheckOptions"), mysql(3819, "HY000"), mysql(1644, "U0001"), mysql(30001, "45000"), sqliteFieldError{io.EOF, 19},
		},
		false: {
			state("42P01", ""), state("42501", "aclcheck_error"), state("23514", "ExecFindPartition"), state("2200H", ""), state("XX000", ""),
			state("53100", "exec_stmt_raise"), mysql(3, "HY000"), mysql(1026, "HY000"), mysql(1526, "HY000"), mysql(20, "HY000"), sqliteFieldError{io.EOF, 13}, io.EOF,
			mysql(1052, "23000"),
		},
	} {
		for _, err := range errs {
			if blamesRow(refusal{err}) != want {
				t.Errorf("%#v: want %t", err, want)
			}
		}
	}
}
