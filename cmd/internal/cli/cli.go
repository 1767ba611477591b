// Package cli implements the conventions that all binaries share: signal handling, errors printed
// to stderr as `error: problem: remedy`, and exit codes (0 for success, 1 for a failed operation, 2
// for a usage error).
package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	_ "github.com/seqsvr/seqsvr/cmd/internal/quiet" // hides a warning of a library that Kitex links
	"github.com/seqsvr/seqsvr/internal/decimalflag"
)

// Exit codes.
const (
	ExitOK     = 0
	ExitFailed = 1
	ExitUsage  = 2
)

// exitError is a failure with an exit code of its own.
type exitError struct {
	error
	code int
}

func (e *exitError) Unwrap() error { return e.error }

// Usage marks err as a usage error, which exits with ExitUsage.
func Usage(err error) error {
	if err == nil {
		return nil
	}
	return &exitError{err, ExitUsage}
}

// Usagef formats a usage error.
func Usagef(format string, a ...any) error { return Usage(fmt.Errorf(format, a...)) }

// Silent returns an error that makes the process exit with code without printing a message.
func Silent(code int) error { return &exitError{errors.New(""), code} }

// ExitCode returns the process exit code for err.
func ExitCode(err error) int {
	if err == nil {
		return ExitOK
	}
	if e, ok := errors.AsType[*exitError](err); ok {
		return e.code
	}
	return ExitFailed
}

// Print writes err to w, with each line prefixed by "error: ".
func Print(w io.Writer, err error) {
	if text := strings.TrimSpace(err.Error()); text != "" {
		fmt.Fprintf(w, "error: %s\n", strings.ReplaceAll(text, "\n", "\nerror: "))
	}
}

// Main runs a command and exits the process.
func Main(root *cobra.Command) {
	os.Exit(Run(context.Background(), root, os.Args[1:], os.Stderr))
}

// Run runs a command and returns the exit code.
func Run(ctx context.Context, root *cobra.Command, args []string, stderr io.Writer) int {
	root.SilenceErrors = true
	root.SilenceUsage = true
	ran := false
	prepare(root, &ran)
	root.SetArgs(args)
	command, err := root.ExecuteContextC(ctx)
	if err == nil {
		return ExitOK
	}
	if !ran && ExitCode(err) == ExitFailed {
		// cobra refused the arguments before any command ran.
		err = Usagef("%w: see %s --help", err, command.CommandPath())
	}
	Print(stderr, err)
	return ExitCode(err)
}

// prepare wraps every command to record whether it started. An error before the start is a usage
// error. It also makes integer flags parse as decimal.
func prepare(c *cobra.Command, ran *bool) {
	decimalflag.Apply(c.Flags())
	decimalflag.Apply(c.PersistentFlags())
	for _, sub := range c.Commands() {
		prepare(sub, ran)
	}
	if run := c.RunE; run != nil {
		c.RunE = func(c *cobra.Command, args []string) error {
			*ran = true
			return run(c, args)
		}
		return
	}
	if c.Run == nil && c.HasSubCommands() {
		c.RunE = func(c *cobra.Command, args []string) error {
			if len(args) > 0 {
				return fmt.Errorf("unknown command %q", args[0])
			}
			return c.Help()
		}
	}
}

// ErrForced reports that a second SIGINT or SIGTERM demanded an immediate exit. See [Signals].
var ErrForced = errors.New("interrupted again")

// Signals returns two contexts. The first requests a graceful stop and is canceled by the first
// SIGINT or SIGTERM, or with parent. The second requests an immediate exit and is canceled by the
// second signal.
func Signals(parent context.Context) (first, second context.Context, release func()) {
	c := make(chan os.Signal, 2)
	signal.Notify(c, syscall.SIGINT, syscall.SIGTERM)
	first, stop := context.WithCancel(parent)
	second, force := context.WithCancelCause(context.WithoutCancel(parent))
	go func() {
		if _, signaled := <-c; signaled {
			stop()
		}
		if _, signaled := <-c; signaled {
			force(ErrForced)
		}
	}()
	return first, second, func() {
		signal.Stop(c)
		close(c)
		stop()
		force(nil)
	}
}
