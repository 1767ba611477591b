package msglog

import (
	"errors"
	"testing"
)

type stateError struct{ state, text string }

func (e stateError) Error() string    { return e.text }
func (e stateError) SQLState() string { return e.state }

func TestOnlyAnErrorWithoutACodeIsALockByItsText(t *testing.T) {
	for _, c := range []struct {
		dialect Dialect
		err     error
		locked  bool
	}{
		{PostgreSQL, stateError{"55P03", "Abbruch wegen Zeitüberschreitung"}, true},
		{PostgreSQL, stateError{"22P02", `invalid input syntax for type json: "lock timeout"`}, false},
		{PostgreSQL, errors.New("canceling statement due to lock timeout"), true},
		{MySQL, errors.New("Error 1205 (HY000): Lock wait timeout exceeded"), true},
		{MySQL, errors.New("Error 1366 (HY000): Incorrect integer value: 'database is locked'"), false},
		{SQLite, errors.New("database is locked"), true},
		{SQLite, errors.New("disk I/O error"), false},
	} {
		l := &Log{cfg: Config{Dialect: c.dialect}}
		if got := l.isLocked(c.err); got != c.locked {
			t.Errorf("isLocked(%q) = %t, want %t", c.err, got, c.locked)
		}
	}
}
