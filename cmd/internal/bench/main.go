package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime/debug"
	"syscall"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/cmd/internal/cli"
)

// Main runs seqbench and exits.
func Main() {
	TuneGC()
	os.Exit(run(os.Args[1:], os.Stdout, os.Stderr))
}

// TuneGC configures the garbage collector for a load generator, unless GOGC is set.
func TuneGC() {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(gcPercent)
	}
}

// gcPercent is high because seqbench's heap is only about 4 MB. With the default setting, the
// garbage collector would run a hundred times per second.
const gcPercent = 800

// run runs seqbench and returns the exit status. The first signal ends the measurement and reports
// the results so far. A second signal has its default effect.
func run(args []string, stdout, stderr io.Writer) int {
	ctx, release := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer release()
	defer context.AfterFunc(ctx, release)()
	return runUntil(ctx, args, stdout, stderr)
}

func runUntil(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	root := rootCommand(stdout, stderr)
	root.SetOut(stdout)
	root.SetErr(stderr)
	return cli.Run(ctx, root, args, stderr)
}

func bench(ctx context.Context, c *config, open func(context.Context, *config) (target, error), stdout, stderr io.Writer) (err error) {
	var histogram *os.File
	if c.histogram != "" {
		// Create the file first, so that a bad path does not waste a run.
		if histogram, err = os.Create(c.histogram); err != nil {
			return fmt.Errorf("--histogram: %w: name a file that can be written", err)
		}
		defer histogram.Close()
	}
	live := liveLine(stderr)
	if c.seconds != "" {
		f, err := os.Create(c.seconds)
		if err != nil {
			return fmt.Errorf("--seconds: %w: name a file that can be written", err)
		}
		defer f.Close()
		live = writeSeconds(f)
	}
	t, err := open(ctx, c)
	if err != nil {
		if ctx.Err() != nil {
			return errInterrupted
		}
		return err
	}
	defer func() {
		if cerr := t.close(); err == nil && cerr != nil {
			err = fmt.Errorf("closing the target failed: %s: the results are valid", oneLine(cerr))
		}
	}()
	m := newMeasurement(c, t)
	if err := m.prepare(ctx, stderr); err != nil {
		if errors.Is(err, client.ErrInvalidArgument) {
			return cli.Usage(err)
		}
		return err
	}
	measured, interrupted := m.run(ctx, live)
	r := m.report(measured, interrupted)
	if err := r.print(stdout, c.output); err != nil {
		return fmt.Errorf("the report could not be written: %w: run it again", err)
	}
	if histogram != nil {
		if err := writeHistogram(histogram, m.latency.total); err != nil {
			return err
		}
	}
	return m.conclusion(r, stderr)
}

func (m *measurement) conclusion(r *reportJSON, stderr io.Writer) error {
	if r.Violations > 0 {
		for _, text := range m.verify.found {
			fmt.Fprintf(stderr, "violation: %s\n", text)
		}
		return fmt.Errorf("%d violations of the guarantees, %d of them listed above: unless another client uses the keys (see --first-key), the target is at fault", r.Violations, len(m.verify.found))
	}
	if r.MissedSchedule {
		fmt.Fprintf(stderr, "warning: the schedule was missed: %s of %s allocations per second were made, so the latencies show a growing backlog: lower --rate, or raise --callers\n",
			thousands(r.PerSecond), thousands(r.Rate))
	}
	switch {
	case r.Errors > 0 && r.Allocations == 0:
		return fmt.Errorf("all %d allocations failed, the first: %s: check that the target is healthy", r.Errors, r.FirstError)
	case r.Errors > 0:
		fmt.Fprintf(stderr, "warning: %d allocations failed, the first: %s\n", r.Errors, r.FirstError)
	}
	return nil
}
