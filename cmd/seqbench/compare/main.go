// Command compare benchmarks seqsvr against other counter services. See README.md.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/cmd/internal/bench"
	"github.com/seqsvr/seqsvr/cmd/internal/cli"
)

const (
	maxCallers = 1000
	maxNames   = 1_000_000_000
)

type options struct {
	systems, workloads []string
	rounds, callers    int
	users, clients     int
	duration, warmup   time.Duration
	lossDuration       time.Duration
	bin, data, out     string
	functions          string
	steady             steadyOptions
	delays             delays
	// start starts a server.
	start func(*exec.Cmd) error
}

func main() {
	bench.TuneGC()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	code := cli.Run(ctx, command(), os.Args[1:], os.Stderr)
	stop()
	os.Exit(code)
}

func command() *cobra.Command {
	cmd := comparisonCommand(&options{})
	cmd.AddCommand(publishCommand())
	return cmd
}

func comparisonCommand(o *options) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "bench-compare",
		Short: "Benchmark seqsvr against Redis, MariaDB segments, etcd and PostgreSQL on this machine",
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if o.runs(steadyWorkload) && !cmd.Flags().Changed("systems") {
				o.systems = steadySystems
			}
			if o.runs(messagesWorkload) && !cmd.Flags().Changed("systems") {
				o.systems = namesOf(messageSystems)
			}
			if err := o.check(); err != nil {
				return err
			}
			if o.delays.roundTrip > 0 && os.Getenv(inNamespace) == "" {
				return repeatInOwnNetwork(cmd)
			}
			if err := o.applyDelays(); err != nil {
				return err
			}
			return compare(cmd.Context(), o, cmd.OutOrStdout(), cmd.ErrOrStderr())
		},
	}
	fs := cmd.Flags()
	fs.StringSliceVar(&o.systems, "systems", namesOf(systems), "systems to measure; the messages workload has its own: "+strings.Join(namesOf(messageSystems), ", "))
	fs.StringSliceVar(&o.workloads, "workloads", []string{"warm", "zipf", "chat", "new", killWorkload}, "any of "+strings.Join(workloadNames(), ", "))
	fs.IntVar(&o.rounds, "rounds", 3, "how often each system is started and measured; steady runs once")
	fs.IntVar(&o.callers, "callers", 64, "number of concurrent callers")
	fs.IntVar(&o.clients, "clients", 1, "number of clients that the calls are spread over; more than one use TLS")
	fs.DurationVar(&o.duration, "duration", 10*time.Second, "measured time per workload and round")
	fs.DurationVar(&o.warmup, "warmup", 300*time.Millisecond, "unmeasured time before each workload")
	fs.StringVar(&o.bin, "bin", "", "directory with seqsvr and seqctl (the script builds them by default)")
	fs.StringVar(&o.data, "data", "/var/tmp", "directory for the servers' temporary data, on the disk to measure")
	fs.StringVar(&o.out, "out", "dist/comparison", "directory for comparison.md, comparison.json and any charts")
	fs.DurationVar(&o.delays.roundTrip, "round-trip", 0, "time added to each round trip, between servers and from the client; needs root")
	fs.DurationVar(&o.delays.sync, "sync-time", 0, "time added to each fsync and fdatasync of a server")
	fs.IntVar(&o.users, "users", 5_000_000, "users, users-paced, push: number of uids")
	fs.DurationVar(&o.lossDuration, "loss-duration", 30*time.Second, "loss: recorded time after the kill")
	fs.StringVar(&o.functions, "functions", functionsPath, "messages: the file that creates the table and the SQL functions")
	fs.BoolVar(&o.steady.requestIDs, "request-ids", false, "steady: give each call to seqsvr and Redis a request ID; a full Redis first runs without them")
	fs.IntVar(&o.steady.names, "names", 10_000_000, "steady: number of names to prefill and use")
	fs.DurationVar(&o.steady.prefillLimit, "prefill-limit", 20*time.Minute, "steady: time after which a system's prefill is given up")
	fs.DurationVar(&o.steady.duration, "steady-duration", 2*time.Minute, "steady: time of the saturated run; the paced run takes half of it")
	fs.IntVar(&o.steady.flushes, "flushes", 2, "steady: seqsvr's saturated run goes on until each node has done this many flushes")
	fs.DurationVar(&o.steady.limit, "steady-limit", 15*time.Minute, "steady: time after which that run stops waiting for flushes")
	return cmd
}

func repeatInOwnNetwork(cmd *cobra.Command) error {
	again := inOwnNetwork(cmd.Context(), os.Args[1:]...)
	again.Stdout, again.Stderr = cmd.OutOrStdout(), cmd.ErrOrStderr()
	if err := again.Start(); err != nil {
		return fmt.Errorf("--round-trip needs a network namespace, and so root: %w", err)
	}
	return again.Wait()
}

func (o *options) applyDelays() (err error) {
	o.start = (*exec.Cmd).Start
	if o.delays.sync > 0 {
		o.start, err = delaySyncs(o.delays.sync)
	}
	if err == nil && o.delays.roundTrip > 0 {
		err = delayLoopback(o.delays.roundTrip)
	}
	return err
}

func (o *options) runs(workload string) bool { return slices.Contains(o.workloads, workload) }

func (o *options) check() error {
	switch {
	case o.rounds < 1:
		return cli.Usagef("--rounds %d: want at least 1", o.rounds)
	case o.callers < 1 || o.callers > maxCallers:
		return cli.Usagef("--callers %d: want 1 to %d", o.callers, maxCallers)
	case o.users < 1 || o.users > maxNames:
		return cli.Usagef("--users %d: want 1 to %d", o.users, maxNames)
	case o.duration <= 0:
		return cli.Usagef("--duration %v: want a positive duration", o.duration)
	case min(o.delays.roundTrip, o.delays.sync) < 0 || max(o.delays.roundTrip, o.delays.sync) > delayMax:
		return cli.Usagef("--round-trip and --sync-time: want 0 to %v", delayMax)
	case o.lossDuration < time.Second || o.lossDuration > time.Hour:
		return cli.Usagef("--loss-duration %v: want 1s to 1h", o.lossDuration)
	case o.runs(killWorkload) && o.runs(lossWorkload):
		return cli.Usagef("--workloads: want kill or loss, because both together would cost the quorum")
	case o.warmup < 0:
		return cli.Usagef("--warmup %v: want zero or a positive duration", o.warmup)
	}
	if o.runs(messagesWorkload) {
		return o.checkMessages()
	}
	if err := checkNames("systems", o.systems, namesOf(systems)); err != nil {
		return err
	}
	if err := o.checkFleet(); err != nil {
		return err
	}
	if o.runs(steadyWorkload) {
		if err := errors.Join(o.steady.check(), checkNames("systems", o.systems, steadySystems)); err != nil {
			return cli.Usagef("for the steady workload: %v", err)
		}
	}
	return checkNames("workloads", o.workloads, workloadNames())
}

func (o steadyOptions) check() error {
	switch {
	case o.names < 1 || o.names > maxNames:
		return fmt.Errorf("--names %d: want 1 to %d", o.names, maxNames)
	case o.duration <= 0 || o.limit <= 0 || o.prefillLimit <= 0:
		return errors.New("--steady-duration, --steady-limit and --prefill-limit: want positive durations")
	case o.flushes < 0:
		return errors.New("--flushes: want 0 or more")
	}
	return nil
}

func checkNames(flag string, given, known []string) error {
	if len(given) == 0 || slices.ContainsFunc(given, func(name string) bool { return !slices.Contains(known, name) }) {
		return cli.Usagef("--%s %q: want one or more of %s", flag, strings.Join(given, ","), strings.Join(known, ", "))
	}
	return nil
}
