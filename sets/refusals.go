package sets

import (
	"errors"
	"fmt"
	"slices"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// refusal is an error that explains why the directory rejected a change, and what to do about it.
type refusal struct {
	format string
	args   []any
}

func refuse(format string, args ...any) error { return &refusal{format, args} }

func (e *refusal) Error() string { return e.text(nil) }

func (e *refusal) text(spaces []terms.Space) string {
	args := slices.Clone(e.args)
	for i, a := range args {
		switch a := a.(type) {
		case Range:
			args[i] = a.In(spaces)
		case Entry:
			args[i] = a.in(spaces)
		}
	}
	return fmt.Sprintf(e.format, args...)
}

// Text returns the error's message for an operator, with spaces identified by name. The Error
// method identifies them by ID.
func Text(err error, spaces []terms.Space) string {
	if of, ok := errors.AsType[*refusal](err); ok {
		return of.text(spaces)
	}
	return err.Error()
}

func refuseSameSet(set string) error {
	return refuse("set %q cannot move anything to itself: name another target", set)
}

func refuseUnknownSet(set string) error {
	return refuse("there is no set %q: create it first, or look at the list of sets", set)
}

func refuseEmpty(r Range) error {
	return refuse("range %s is empty: its end must be above its start", r)
}

func refuseNotOwned(r Range, by string, owned Entry) error {
	return refuse("range %s is not wholly owned by set %q: %s: name only what it owns", r, by, owned)
}

// RefuseUnknownMove returns the error for a migration that the directory does not know or has
// dropped.
func RefuseUnknownMove(id MoveID) error {
	return refuse("there is no move %d, or it ended long ago: look at the list of moves", id)
}

func refuseEnded(m *Move) error {
	return refuse("move %d is %s: start another one for what is left", m.ID, m.State)
}

func checkName(name string) error { return checkNameOf("set", name) }

func checkNameOf(what, name string) error {
	if !terms.IsLabel(name) {
		return refuse("%s name %q: want 1 to %d of the characters a-z A-Z 0-9 . _ -", what, name, terms.LabelBytesMax)
	}
	return nil
}

func checkStores(set string, stores []string, mayBeNone bool) error {
	switch {
	case len(stores) == 0 && !mayBeNone:
		return refuse("stores of set %q: none given: name the RPC address of each", set)
	case len(stores) > StoresMax:
		return refuse("stores of set %q: %d given, at most %d are taken", set, len(stores), StoresMax)
	}
	seen := map[string]bool{}
	for _, s := range stores {
		switch {
		case s == "" || len(s) > AddressBytesMax:
			return refuse("stores of set %q: address %q: want 1 to %d bytes", set, s, AddressBytesMax)
		case seen[s]:
			return refuse("stores of set %q: address %q is named twice", set, s)
		}
		seen[s] = true
	}
	return nil
}
