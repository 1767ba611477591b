package cli

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/term"
)

var errDeclined = errors.New("not confirmed: nothing was done")

// IsTerminal reports whether a reader or a writer is a terminal.
func IsTerminal(stream any) bool {
	f, ok := stream.(*os.File)
	return ok && f != nil && term.IsTerminal(int(f.Fd()))
}

// Confirm asks the operator for confirmation, unless yes is set. If in is not a terminal, Confirm
// returns a usage error that asks for --yes.
func Confirm(in io.Reader, out io.Writer, yes bool, what string) error {
	if yes {
		return nil
	}
	if !IsTerminal(in) {
		return errNeedsYes(what)
	}
	fmt.Fprintf(out, "About to %s. Continue? [y/N] ", what)
	line, _ := bufio.NewReader(in).ReadString('\n')
	switch strings.ToLower(strings.TrimSpace(line)) {
	case "y", "yes":
		return nil
	}
	return errDeclined
}

// ConfirmByName is Confirm for what cannot be undone. The operator must type the name of its subject.
func ConfirmByName(in io.Reader, out io.Writer, yes bool, what, name string) error {
	if yes {
		return nil
	}
	if !IsTerminal(in) {
		return errNeedsYes(what)
	}
	fmt.Fprintf(out, "About to %s.\nType %s to continue: ", what, name)
	if line, _ := bufio.NewReader(in).ReadString('\n'); strings.TrimSpace(line) != name {
		return errDeclined
	}
	return nil
}

func errNeedsYes(what string) error {
	return Usagef("about to %s: pass --yes to do it without being asked", what)
}
