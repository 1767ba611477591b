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
	return confirm(in, out, yes, what, " Continue? [y/N] ", func(answer string) bool {
		return strings.EqualFold(answer, "y") || strings.EqualFold(answer, "yes")
	})
}

// ConfirmByName is Confirm for what cannot be undone. The operator must type the name of its subject.
func ConfirmByName(in io.Reader, out io.Writer, yes bool, what, name string) error {
	return confirm(in, out, yes, what, "\nType "+name+" to continue: ", func(answer string) bool { return answer == name })
}

func confirm(in io.Reader, out io.Writer, yes bool, what, prompt string, agrees func(answer string) bool) error {
	if yes {
		return nil
	}
	if !IsTerminal(in) {
		return Usagef("about to %s: pass --yes to do it without being asked", what)
	}
	fmt.Fprintf(out, "About to %s.%s", what, prompt)
	if line, _ := bufio.NewReader(in).ReadString('\n'); !agrees(strings.TrimSpace(line)) {
		return errDeclined
	}
	return nil
}
