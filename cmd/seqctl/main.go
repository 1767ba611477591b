package main

import (
	"context"
	"io"
	"os"
	"os/signal"
	"syscall"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
)

func main() { os.Exit(run(os.Args[1:], os.Stdin, os.Stdout, os.Stderr)) }

// run runs seqctl and returns the exit status. The first signal cancels the command gracefully. A
// second signal has its default effect.
func run(args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	ctx, release := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer release()
	defer context.AfterFunc(ctx, release)()
	return runUntil(ctx, args, stdin, stdout, stderr)
}

func runUntil(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	a := app.New(stdout, stderr)
	root := rootCommand(a)
	root.SetIn(stdin)
	root.SetOut(&a.Out)
	root.SetErr(stderr)
	code := cli.Run(ctx, root, args, stderr)
	if err := a.Out.Err; err != nil {
		cli.Print(stderr, app.OutputLost(err))
		return cli.ExitFailed
	}
	return code
}
