package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/spf13/cobra"
)

func TestErrorsMapToExitCodesAndStderrMessages(t *testing.T) {
	root := func() *cobra.Command {
		r := &cobra.Command{Use: "prog"}
		r.AddCommand(
			&cobra.Command{Use: "ok", Args: cobra.NoArgs, RunE: func(*cobra.Command, []string) error { return nil }},
			&cobra.Command{Use: "fail", RunE: func(*cobra.Command, []string) error { return errors.New("it broke: mend it") }},
			&cobra.Command{Use: "wrong", RunE: func(*cobra.Command, []string) error { return Usagef("-n 0: want 1 or more") }},
			&cobra.Command{Use: "several", RunE: func(*cobra.Command, []string) error {
				return errors.Join(errors.New("one"), errors.New("two"))
			}},
			&cobra.Command{Use: "silent", RunE: func(*cobra.Command, []string) error { return Silent(ExitFailed) }},
			&cobra.Command{Use: "wrapped", RunE: func(*cobra.Command, []string) error { return fmt.Errorf("so: %w", Usagef("wrong")) }},
		)
		return r
	}
	for _, c := range []struct {
		args   string
		code   int
		stderr string
	}{
		{"ok", 0, ""},
		{"fail", 1, "error: it broke: mend it\n"},
		{"wrong", 2, "error: -n 0: want 1 or more\n"},
		{"several", 1, "error: one\nerror: two\n"},
		{"silent", 1, ""},
		{"wrapped", 2, "error: so: wrong\n"},
		{"nothing", 2, "error: unknown command \"nothing\" for \"prog\": see prog --help\n"},
		{"ok more", 2, "error: unknown command \"more\" for \"prog ok\": see prog ok --help\n"},
		{"ok --flag", 2, "error: unknown flag: --flag: see prog ok --help\n"},
	} {
		var stderr bytes.Buffer
		code := Run(context.Background(), root(), strings.Fields(c.args), &stderr)
		if code != c.code || stderr.String() != c.stderr {
			t.Errorf("%s: exit %d, stderr %q; want %d, %q", c.args, code, stderr.String(), c.code, c.stderr)
		}
	}
}

func TestFirstSignalStopsGracefullyAndSecondForcesExit(t *testing.T) {
	first, second, release := Signals(context.Background())
	defer release()
	kill := func() {
		if err := syscall.Kill(os.Getpid(), syscall.SIGTERM); err != nil {
			t.Fatal(err)
		}
	}
	kill()
	<-first.Done()
	if second.Err() != nil {
		t.Fatal("one signal forced")
	}
	kill()
	<-second.Done()
	if context.Cause(second) != ErrForced {
		t.Error(context.Cause(second))
	}
}
